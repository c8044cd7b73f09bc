package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/snapshot"
)

// guardTimeout is how long the start of a conflicting domain waits for the daemon.
const guardTimeout = 5 * time.Second

// protection is the storage of a protected machine, which no other domain may start on.
type protection struct {
	Group  string   `json:"group"`
	Socket string   `json:"socket"`
	Images []string `json:"images"`         // that the daemon serves
	Left   []string `json:"left,omitempty"` // addresses of the volumes and network disks that the machine has left
}

// ended reports whether the daemon confirms that the group was deleted. Another group may have taken
// its name since.
func (p *protection) ended(ctx context.Context, daemon *admin.Client) bool {
	c, err := ask(ctx, daemon.GetConfig, &adminv1.GetConfigRequest{Group: p.Group})
	if err != nil || len(c.Groups) == 0 {
		return errors.Is(err, redoubt.ErrNotFound)
	}
	return !slices.ContainsFunc(c.Groups[0].Disks, func(k *adminv1.ConfiguredDisk) bool { return slices.Contains(p.Images, k.Path) })
}

// hasStaleOverlays reports whether the daemon confirms that it holds the machine after a failback.
func (p *protection) hasStaleOverlays(ctx context.Context, daemon *admin.Client) bool {
	st, err := daemon.GetStatus(ctx, &adminv1.GetStatusRequest{})
	return err == nil && slices.ContainsFunc(st.Groups, func(g *adminv1.Group) bool {
		return g.Id == p.Group && g.GetMachine().GetState() == vm.Held && g.Machine.ProblemKind == vm.ProblemStaleOverlays
	})
}

// sameGroup reports whether two protections, which may be nil, are on the same socket.
func (p *protection) sameGroup(other *protection) bool {
	return p != nil && other != nil && p.Socket == other.Socket
}

// recordProtection records the storage of the machine's group at the end of a protection.
func (v *lockedVM) recordProtection(ctx context.Context) error {
	g, err := v.production(ctx, v.Plan.Group)
	if err != nil {
		return err
	}
	p := &protection{Group: g.Id, Socket: v.Plan.Socket}
	for _, k := range g.Disks {
		p.Images = append(p.Images, k.Path)
	}
	if v.Protection != nil {
		p.Left = v.Protection.Left
	}
	for _, k := range v.Plan.Disks {
		if k.From != k.Original && !slices.Contains(p.Left, k.From) {
			p.Left = append(p.Left, k.From)
		}
	}
	v.Protection = p
	return nil
}

// guarded reports whether the hook has anything to check for the record's machine.
func (r record) guarded() bool {
	return r.Protection != nil || r.Plan != nil && r.Plan.Direction == protect
}

// Guard decides whether a domain may start. libvirt waits for the decision while it holds the
// domain's lock, so nothing here asks libvirt about a domain.
type Guard struct {
	Records string                        // the folder with the records of moves
	Daemon  func() (*admin.Client, error) // called only for a domain that conflicts with a record, or has an overlay
}

// AllowReverts calls snapshot.AllowReverts if the domain with this XML has snapshot capture.
func (g Guard) AllowReverts(ctx context.Context, runDir, xml string) error {
	d, err := libvirt.Parse(xml)
	if err != nil || len(gateFiles(g.Records, d.UUID+".")) == 0 {
		return err
	}
	return snapshot.AllowReverts(ctx, runDir, d)
}

// Refusal returns why the domain with this XML must not start, or "" if it may.
func (g Guard) Refusal(ctx context.Context, xml string) (string, error) {
	d, err := libvirt.Parse(xml)
	if err != nil {
		return "", err
	}
	if why := blocked(g.Records, d.UUID); why != "" {
		return why, nil
	}
	// An original that was modified may have been put back to use on purpose, so only health reports it.
	if why := staleAfterRelease(g.Records, d, record.hasUntouchedOriginal); why != "" {
		return why, nil
	}
	records, err := guardedRecords(g.Records)
	if err != nil {
		return "", err
	}
	own := records[d.UUID]
	for uuid, r := range records {
		// A machine that was defined again under another UUID has taken over the old record's group.
		if uuid != d.UUID && own.Protection.sameGroup(r.Protection) {
			continue
		}
		for _, k := range d.Devices.Disks {
			if why := r.conflict(k, uuid == d.UUID); why != "" && (r.Plan != nil || !g.confirms(ctx, r.Protection.ended)) {
				return fmt.Sprintf("disk %s %s", k.Target.Dev, why), nil
			}
		}
	}
	for _, k := range d.Devices.Disks {
		if p := own.Protection; p != nil && libvirt.IsOverlay(k, p.Socket) && g.confirms(ctx, p.hasStaleOverlays) {
			return fmt.Sprintf("disk %s is an overlay from before the failback. The secondary site has since changed the disk beneath the overlay, so using the overlay would corrupt data. "+
				"Run redoubt vm definition %s to print the VM's definition with its current disks", k.Target.Dev, p.Group), nil
		}
	}
	return "", nil
}

// staleAfterRelease describes a disk of a machine with snapshot capture that has an image that an earlier
// move has left.
func staleAfterRelease(records string, d *libvirtxml.Domain, stale func(record, string) bool) string {
	r, err := readRecord(filepath.Join(records, d.UUID))
	if err != nil || len(r.Originals) == 0 {
		return ""
	}
	if captured := len(gateFiles(records, d.UUID+".")) > 0; !captured || r.guarded() {
		return ""
	}
	for _, k := range d.Devices.Disks {
		for _, layer := range libvirt.Layers(k) {
			if path := localPath(layer); libvirt.Writable(k) && stale(r, path) {
				return fmt.Sprintf("disk %s uses %s, which has been out of date since the VM's disks were moved. To use it anyway, run redoubt vm protect %s --forget-originals",
					k.Target.Dev, path, shell.Word(d.Name))
			}
		}
	}
	return ""
}

// confirms runs a query against the daemon. It returns false if the daemon cannot be reached.
func (g Guard) confirms(ctx context.Context, query func(context.Context, *admin.Client) bool) bool {
	daemon, err := g.Daemon()
	if err != nil {
		return false
	}
	defer daemon.Close()
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	return query(ctx, daemon)
}

// conflict returns why a domain must not have disk k, or "". own says that the domain is the
// record's machine. A disk that is read-only, or an overlay on an old image, harms nothing.
func (r record) conflict(k libvirtxml.DomainDisk, own bool) string {
	p := *cmp.Or(r.Protection, &protection{})
	path := localPath(k.Source)
	is := func(other string) bool { return sameFile(other, path) }
	stale := r.hasOriginal(path) || path == "" && slices.Contains(p.Left, libvirt.Address(k.Source))
	if r.Plan != nil && r.Plan.Direction == protect {
		p.Group, p.Socket = r.Plan.Group, cmp.Or(r.Plan.Socket, p.Socket)
		for _, moving := range r.Plan.Disks {
			p.Images = append(slices.Clip(p.Images), moving.Image.Path)
			stale = stale || is(moving.Original)
		}
	}
	if own && r.Plan != nil && slices.ContainsFunc(r.Plan.Disks, func(moving disk) bool { return is(moving.Original) || is(moving.Image.Path) }) {
		stale = false // during a move, the machine's definition always names disks that have every write
	}
	name := shell.Word(r.Name)
	switch {
	case !libvirt.Writable(k):
	case libvirt.UsesExport(k, p.Socket) && !own:
		return fmt.Sprintf("belongs to the protected VM %s, and two VMs would corrupt it. Give this VM its own disk; "+
			"if it replaces a VM that was undefined, run redoubt vm protect for it first", name)
	case slices.ContainsFunc(p.Images, is):
		return fmt.Sprintf("is %s, the protected image of VM %s, which only redoubtd may write to. To get a plain image, run redoubt vm release %[2]s", path, name)
	case stale && own && !r.Covers(k):
		return fmt.Sprintf("is %s, the original image, which has been out of date since the VM was protected. Run redoubt vm definition %s to print the VM's definition with its current disks",
			cmp.Or(path, libvirt.Address(k.Source)), p.Group)
	case stale && !own:
		return fmt.Sprintf("is %s, which has been out of date since VM %s was protected. To use it anyway, run redoubt vm protect %[2]s --forget-originals",
			cmp.Or(path, libvirt.Address(k.Source)), name)
	}
	return ""
}

// localPath returns the existing file or device behind s, or "". libvirt has not resolved volumes
// when it calls the hook, so their pool's folder is read from libvirt's state file.
func localPath(s *libvirtxml.DomainDiskSource) string {
	var path string
	switch {
	case s == nil:
	case s.File != nil, s.Block != nil:
		path = libvirt.Address(s)
	case s.Volume != nil:
		state := etree.NewDocument()
		if state.ReadFromFile(filepath.Join("/run/libvirt/storage", s.Volume.Pool+".xml")) != nil {
			break
		}
		if dir := state.FindElement("//pool/target/path"); dir != nil {
			path = filepath.Join(dir.Text(), s.Volume.Volume)
		}
	}
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// guardedRecords returns the records that the hook checks, by the UUIDs of their machines. A
// damaged record is left out, so that it blocks no machine; `redoubt vm status` reports it.
func guardedRecords(dir string) (map[string]record, error) {
	entries, err := os.ReadDir(dir)
	out := map[string]record{}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != "" { // a lock or a temporary file
			continue
		}
		if r, err := readRecord(filepath.Join(dir, e.Name())); err == nil && r.guarded() {
			out[e.Name()] = r
		}
	}
	return out, err
}
