package rescue

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// chooseDisks sets r.targets to a mapping that the operator has confirmed.
func (r *restore) chooseDisks(ctx context.Context) error {
	named := map[string]string{}
	maps.Copy(named, r.Disks)
	for unattended := r.Yes; ; unattended = false {
		local, err := r.localDisks()
		if err != nil {
			return err
		}
		if r.targets, err = mapDisks(r.wanted(), local, named, r.here.ID == r.was.Hardware.ID); err != nil {
			r.Console.printError(err)
			r.Console.print("The disks that were named are ignored.")
			clear(named)
			continue
		}
		r.showMapping(local)
		has := func(why reason) bool {
			return slices.ContainsFunc(r.targets, func(t target) bool { return t.why == why })
		}
		complete := !has("")
		if complete && unattended && !has(isSimilar) {
			return nil
		}
		question := "Type NAME=/dev/DEVICE to choose a disk, or press Enter to look for disks again."
		if complete {
			question = "Type \"overwrite\" to continue, or NAME=/dev/DEVICE to choose another disk."
		}
		answer, err := r.Console.ask(ctx, question)
		if err != nil || complete && answer == "overwrite" {
			return err
		}
		if name, device, ok := strings.Cut(answer, "="); ok {
			named[strings.TrimSpace(name)] = strings.TrimSpace(device)
		}
	}
}

// wanted returns the disks of the failover's recovery point, which may be older than the description.
func (r *restore) wanted() (disks []server.Disk) {
	for _, g := range r.groupDisks {
		if g.Name == vm.DefinitionDisk {
			continue
		}
		d := server.Disk{Name: g.Name, Sector: cmp.Or(g.Sector, redoubt.SectorSize)}
		if i := slices.IndexFunc(r.was.Disks, func(k server.Disk) bool { return k.Name == g.Name }); i >= 0 {
			d = r.was.Disks[i]
		}
		d.Size = g.Size
		disks = append(disks, d)
	}
	return disks
}

func (r *restore) localDisks() (local []localDisk, _ error) {
	disks, err := r.Computer.Disks()
	for _, d := range disks {
		local = append(local, localDisk{d, inspect(r.Computer.Path("/dev/"+d.Device), d.Size)})
	}
	return local, err
}

// checkTargets fails if the kernel has given the name of a chosen disk to another one.
func (r *restore) checkTargets() error {
	present, err := r.Computer.Disks()
	if err != nil {
		return err
	}
	identity := func(d server.Disk) [4]any { return [4]any{d.Device, d.Serial, d.WWID, d.Size} }
	for _, t := range r.targets {
		if !slices.ContainsFunc(present, func(d server.Disk) bool { return identity(d) == identity(t.disk) }) {
			return &redoubt.Error{Op: "open /dev/" + t.disk.Device, Hint: "start the rescue image again, with a new token",
				Err: redoubt.NewRemoteError("the disk was removed or replaced after it was chosen", redoubt.ErrState, capture.ErrReplaced)}
		}
	}
	return nil
}

func (r *restore) showMapping(local []localDisk) {
	c := r.Console
	c.print("\nDisks of this computer:")
	for _, d := range local {
		c.print("  /dev/%s: %s, serial %s, %s", d.Device, admin.FormatSize(d.Size), cmp.Or(d.Serial, d.WWID, "unknown"), d.content)
	}
	c.print("Disks of group %s:", r.was.Group)
	for _, t := range r.targets {
		if size := admin.FormatSize(t.want.Size); t.why == "" {
			c.print("  %s (%s in sectors of %d bytes): no blank disk fits", t.want.Name, size, t.want.Sector)
		} else {
			c.print("  %s (%s) overwrites /dev/%s: %s", t.want.Name, size, t.disk.Device, t.why)
		}
	}
	for _, risk := range r.risks() {
		c.print("warning: %s", risk)
	}
	c.print("What is overwritten is NOT SAVED. After an unplanned failover, the old disks\nhave the only copy of the lost writes. To keep those, copy the disks first.")
}
