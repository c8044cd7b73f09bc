package protect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/bootcheck"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// Tracking is the kind of a problem that prevents protection altogether.
const Tracking bootcheck.Kind = "tracking"

// none, among the disks to exclude, ends the earlier exclusions.
const none = "none"

// Plan says what protecting the server involves. Its JSON is what the commands print.
type Plan struct {
	Group    redoubt.GroupID     `json:"group"`
	Disks    []server.Disk       `json:"disks"`
	Excluded []server.Disk       `json:"excluded"`
	Missing  []server.Disk       `json:"missing"` // protected so far, and no longer present
	Problems []bootcheck.Problem `json:"problems"`
	// Addresses matter only with address rules, so nothing in them is a problem.
	Addresses readdress.Facts `json:"addresses"`

	detached []server.Disk // excluded, and not present now
	boot     bootcheck.Server
}

// Check shows what Protect would find with these exclusions (see Options), and changes nothing.
func (h *Host) Check(ctx context.Context, exclude []string) (_ *Plan, err error) {
	var record *server.Record
	if h.Config != nil {
		if record, err = server.ReadRecord(h.Config.DataDir); err != nil {
			return nil, err
		}
	}
	return h.plan(ctx, cmp.Or(record, &server.Record{}), exclude)
}

// Err returns an error if the plan has problems.
func (p *Plan) Err() error {
	if len(p.Problems) == 0 {
		return nil
	}
	return &redoubt.Error{Op: "check this server", Err: fmt.Errorf("the server is not ready for a failover: %w", redoubt.ErrState),
		Hint: "redoubt server protect applies each fix that is listed; for the other problems, follow their hints"}
}

// NeedsConsent reports whether Protect asks the operator before it carries the plan out.
func (p *Plan) NeedsConsent(noFix bool) bool {
	return len(p.Missing) > 0 || len(p.Problems) > 0 && !noFix
}

// plan makes a plan and shows it.
func (h *Host) plan(ctx context.Context, r *server.Record, exclude []string) (*Plan, error) {
	p, err := h.chooseDisks(r, exclude)
	if err != nil {
		return nil, err
	}
	hw, err := h.System.Hardware()
	if err != nil {
		return nil, err
	}
	if err := h.Probe(); err != nil {
		p.Problems = append(p.Problems, bootcheck.Problem{Kind: Tracking, Text: errtext.Describe(err), Hint: redoubt.Hint(err)})
	}
	for _, d := range p.Disks {
		if d.Unsupported != "" {
			p.Problems = append(p.Problems, bootcheck.Problem{Kind: Tracking, Text: fmt.Sprintf("disk %s cannot be protected, because %s", d.Device, d.Unsupported), Hint: "add --exclude " + d.Device})
		}
	}
	p.boot = bootcheck.Server{System: h.System, Description: server.Description{Group: p.Group, Hardware: hw, Disks: p.Disks}, Run: h.Run}
	problems, err := p.boot.Check(ctx)
	if err != nil {
		return nil, err
	}
	p.Problems = append(p.Problems, problems...)
	p.Addresses = (&readdress.Surveyor{Machine: readdress.Machine{Root: h.System.Root}}).Facts(time.Now())
	h.show(p)
	if h.System.Text("/sys/class/dmi/id/sys_vendor") == "Amazon EC2" || strings.HasPrefix(h.System.Text("/sys/hypervisor/uuid"), "ec2") {
		// Only AWS's API has the setting, so this is not a problem that a later check could find solved.
		h.Warn("the server powers itself off after a failover; make sure that this EC2 instance's shutdown behavior is stop, because terminate would delete it")
	}
	return p, nil
}

func has(disks []server.Disk, name string) bool {
	return slices.ContainsFunc(disks, func(d server.Disk) bool { return d.Name == name })
}

func (h *Host) chooseDisks(r *server.Record, exclude []string) (*Plan, error) {
	present, err := h.System.Disks()
	if err != nil {
		return nil, err
	}
	devices, err := h.devicesOf(exclude, present)
	if err != nil {
		return nil, err
	}
	keepExclusions := !slices.Contains(exclude, none)
	known := slices.Concat(r.Disks, r.Excluded)
	found, missing, unknown := hardware.Match(known, present)
	for _, d := range unknown {
		for n := 2; has(known, d.Name); n++ {
			d.Name = fmt.Sprintf("%s-%d", d.Device, n)
		}
		found = append(found, d)
	}
	p := &Plan{Group: r.Group, Excluded: []server.Disk{}, Missing: []server.Disk{}, Problems: []bootcheck.Problem{}}
	for _, d := range found {
		if slices.Contains(devices, d.Device) || keepExclusions && has(r.Excluded, d.Name) {
			p.Excluded = append(p.Excluded, d)
		} else {
			p.Disks = append(p.Disks, d)
		}
	}
	for _, d := range missing {
		if has(r.Disks, d.Name) {
			p.Missing = append(p.Missing, d)
		} else if keepExclusions {
			p.detached = append(p.detached, d)
		}
	}
	if len(p.Disks) == 0 {
		return nil, protecting.refuse(redoubt.ErrInvalid, "exclude fewer disks", "no disk is left to protect")
	}
	return p, nil
}

// devicesOf returns the kernel's names of the disks that the operator has named.
func (h *Host) devicesOf(names []string, present []server.Disk) (devices []string, _ error) {
	var all []string
	for _, d := range present {
		all = append(all, d.Device)
	}
	for _, name := range names {
		device := cmp.Or(h.System.DeviceAt(name), name)
		if name != none && !slices.Contains(all, device) {
			return nil, operation("exclude a disk").refuse(redoubt.ErrNotFound, "choose among "+strings.Join(all, ", "), "%q is not a whole disk of this server", name)
		}
		devices = append(devices, device)
	}
	return devices, nil
}

func (h *Host) show(p *Plan) {
	for _, d := range p.Disks {
		if d.Name == d.Device {
			h.Say("disk %s (%s) is included", d.Device, config.Size(d.Size))
		} else {
			h.Say("disk %s (%s) is included, under the name %s", d.Device, config.Size(d.Size), d.Name)
		}
	}
	for _, d := range p.Excluded {
		h.Say("disk %s (%s) is excluded", d.Device, config.Size(d.Size))
	}
	for _, d := range p.Missing {
		h.Say("the group's disk %s (%s) is missing; redoubt server protect removes it from the group", d.Name, config.Size(d.Size))
	}
	for _, line := range p.Addresses.Lines() {
		h.Say("%s", line)
	}
	for _, problem := range p.Problems {
		if h.Say("problem: %s", problem.Text); problem.Fix != "" {
			h.Say("  fix: %s", problem.Fix)
		} else if problem.Hint != "" {
			h.Say("  hint: %s", problem.Hint)
		}
	}
}
