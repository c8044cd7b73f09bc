package agent

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// hardwareAge is for how long the description of the processors, memory and network is reused.
const hardwareAge = time.Minute

// inventory is the server at one moment. It is not changed once it is made.
type inventory struct {
	taken   time.Time
	changes uint64 // Agent.changes then
	record  *server.Record

	server.Description // with those of the group's disks that are present
	hardwareRead       time.Time

	excluded    []server.Disk // that are present
	unprotected []server.Disk // neither in the group nor excluded
	missing     []string      // disks of the group
}

func hasName(name string) func(server.Disk) bool {
	return func(d server.Disk) bool { return d.Name == name }
}

// takeInventory returns the last inventory if it is younger than maxAge, and otherwise a new one.
func (a *Agent) takeInventory(maxAge time.Duration) (_ *inventory, err error) {
	last, in := cmp.Or(a.inventory.Load(), &inventory{}), &inventory{taken: time.Now(), changes: a.changes.Load()}
	if in.changes == last.changes && in.taken.Sub(last.taken) < maxAge {
		return last, nil
	}
	if in.record, err = a.host.readRecord(); err != nil {
		return nil, err
	}
	present, err := a.computer.DisksWithoutReading(last.excluded)
	if err != nil {
		return nil, err
	}
	var found []server.Disk
	found, _, in.unprotected = hardware.Match(slices.Concat(in.record.Disks, in.record.Excluded), present)
	for _, d := range found {
		if _, inGroup := a.group.Volume(d.Name); inGroup {
			in.Disks = append(in.Disks, d)
		} else if slices.ContainsFunc(in.record.Excluded, hasName(d.Name)) {
			in.excluded = append(in.excluded, d)
		} else {
			in.unprotected = append(in.unprotected, d)
		}
	}
	for _, d := range a.group.Disks() {
		if d.Name != vm.DefinitionDisk && !slices.ContainsFunc(in.Disks, hasName(d.Name)) {
			in.missing = append(in.missing, d.Name)
		}
	}
	if in.Group, in.hardwareRead = a.id, in.taken; in.taken.Sub(last.hardwareRead) < hardwareAge {
		in.Hardware, in.hardwareRead = last.Hardware, last.hardwareRead
	} else if in.Hardware, err = a.computer.HardwareWithoutReading(in.excluded); err != nil {
		return nil, err
	}
	if a.addresses.Load() == nil { // The first point must have them too. A freeze takes an inventory before it begins.
		a.addresses.Store(new(a.computer.Addresses()))
	}
	in.Addresses = *a.addresses.Load()
	a.inventory.Store(in)
	return in, nil
}

// refreshAddresses runs beside the cuts, because a search of /etc must not prolong a freeze.
func (a *Agent) refreshAddresses(ctx context.Context) {
	for uptime.Sleep(ctx, hardwareAge) == nil {
		a.addresses.Store(new(a.computer.Addresses()))
	}
}

func (a *Agent) problem(hint, format string, v ...any) error {
	return &redoubt.Error{Op: "server", Object: a.host.Config.Name, Err: fmt.Errorf(format, v...), Hint: hint}
}

// checkReadable returns an error if no cut can be taken of the group's disks.
func (a *Agent) checkReadable(in *inventory) error {
	if len(in.missing) > 0 {
		return a.problem("attach the disk again, or run redoubt server protect on the server to continue without it", "the protected disk %s is missing", in.missing[0])
	}
	for _, d := range in.Disks {
		if d.Unsupported != "" {
			return a.problem("on the server, run redoubt server protect --exclude "+d.Device, "disk %s cannot be protected: %s", d.Device, d.Unsupported)
		}
	}
	return nil
}

// checkComplete returns an error if a failover would not bring all of the server.
func (a *Agent) checkComplete(in *inventory) error {
	if len(in.unprotected) > 0 {
		d := in.unprotected[0].Device
		return a.problem("on the server, run redoubt server protect to add it, or redoubt server protect --exclude "+d, "disk %s is not protected", d)
	}
	return a.checkReadable(in)
}

// updateIdentifiers stores what identifies the disks now, so that they are found after the next reboot.
func (a *Agent) updateIdentifiers(in *inventory) error {
	update := func(recorded []server.Disk) (changed bool) {
		for _, d := range slices.Concat(in.Disks, in.excluded) {
			d.Queues, d.Unsupported = nil, "" // they are not stored
			if i := slices.IndexFunc(recorded, hasName(d.Name)); i >= 0 && !reflect.DeepEqual(recorded[i], d) {
				recorded[i], changed = d, true
			}
		}
		return changed
	}
	if !update(slices.Concat(in.record.Disks, in.record.Excluded)) {
		return nil
	}
	return a.changeRecord(func(r *server.Record) {
		update(r.Disks)
		update(r.Excluded)
	})
}

// changeRecord reads the record just before it changes it, because redoubt server protect writes it too.
func (a *Agent) changeRecord(change func(*server.Record)) error {
	r, err := a.host.readRecord()
	if err != nil {
		return err
	}
	before := fmt.Sprint(*r)
	if change(r); fmt.Sprint(*r) == before {
		return nil // each write would be replicated
	}
	defer a.changes.Add(1)
	return r.Write(a.host.Config.DataDir)
}
