package agent

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

const (
	// roundsPatience is how long a cut tries to do without a hold.
	roundsPatience = 2 * time.Second
	// A cut may keep a sixteenth of the server's memory, up to maxCutMemory.
	maxCutMemory = 512 << 20
	// freezeLimit bounds the freeze of an application-consistent bookmark.
	freezeLimit = 10 * time.Second
	// After a pause has overrun, there is none for overrunRest times as long, and a warning for overrunWarning.
	overrunRest    = 20
	overrunWarning = time.Hour
)

// Cut implements capture.Machine.
func (a *Agent) Cut(ctx context.Context, since string, disks []string) (capture.Cut, error) {
	if err := a.prepare(ctx); err != nil {
		return nil, err
	}
	cut, err := a.Machine.Cut(ctx, since, disks)
	if early := a.Thaw(ctx); early != nil && err == nil { // the cut would not be application-consistent
		return nil, errors.Join(early, cut.Close())
	}
	return cut, err
}

// Unchanged implements capture.Machine.
func (a *Agent) Unchanged(ctx context.Context, since string, disks []string) bool {
	return a.prepare(ctx) == nil && a.Machine.Unchanged(ctx, since, disks)
}

// prepare starts the tracker, and brings the definition up to date for the next recovery point.
func (a *Agent) prepare(ctx context.Context) error {
	in, err := a.takeInventory(inventoryAge)
	if err != nil {
		return err
	}
	if a.Tracker, err = a.host.openTracker(); err != nil {
		return err
	}
	if err := a.restoreBadBlocks(); err != nil {
		return err
	}
	a.Memory = min(in.Hardware.Memory/16, maxCutMemory)
	members, d := a.group.Members(), in.Description
	d.Disks = slices.DeleteFunc(slices.Clone(d.Disks), func(d server.Disk) bool {
		return !slices.ContainsFunc(members, func(m redoubt.Disk) bool { return m.Name == d.Name })
	})
	if err := a.checkReadable(in); err != nil || reflect.DeepEqual(d, a.defined) {
		return err
	}
	def, err := hardware.Definition(d)
	if err != nil {
		return err
	}
	v, ok := a.group.Volume(vm.DefinitionDisk)
	if !ok {
		return fmt.Errorf("disk %s: %w", vm.DefinitionDisk, redoubt.ErrNotFound)
	}
	if err := errors.Join(vm.Write(vm.OnVolume(v), def), v.Flush(ctx)); err != nil {
		return err
	}
	a.defined = d
	return nil
}

// presentDisks is rounds.Machine.Disks.
func (a *Agent) presentDisks() (disks []rounds.Disk, err error) {
	in, err := a.takeInventory(0)
	if err != nil {
		return nil, err
	}
	swap, err := a.computer.Swap()
	for _, d := range in.Disks {
		disks = append(disks, rounds.Disk{Disk: d, Swap: swap[d.Device]})
	}
	return disks, errors.Join(err, a.checkReadable(in))
}

// holdLimit is rounds.Machine.HoldLimit.
func (a *Agent) holdLimit() time.Duration {
	if o := a.computer.LastOverrun(); a.thaw.Load() != nil || time.Since(o.Ended) < overrunRest*o.Length {
		return 0
	}
	return a.group.CaptureHold()
}

// checkPauses returns an error if a pause has recently lasted longer than capture.hold.
func (a *Agent) checkPauses() error {
	o := a.computer.LastOverrun()
	if time.Since(o.Ended) > overrunWarning {
		return nil
	}
	return a.problem("put busy file systems on LVM, which pauses without a flush, or forbid pauses with redoubt group set "+string(a.id)+" capture.hold=0s",
		"its writes were paused for %s at %s, although capture.hold was %s", o.Length.Round(100*time.Millisecond), o.Ended.UTC().Format(time.RFC3339), o.Limit)
}

// restoreBadBlocks has the list of bad blocks kept with the journal, like the ID of the last cut.
func (a *Agent) restoreBadBlocks() error {
	if a.Bad.Store != nil {
		return nil
	}
	stored, err := a.group.Kept()
	if err == nil {
		a.Bad.Store, err = a.group.Keep, a.Bad.Restore(stored)
	}
	return err
}

// checkSectors returns an error that names the first bad sector of each disk.
func (a *Agent) checkSectors(in *inventory) error {
	var found []string
	all := a.Bad.List()
	for _, d := range in.Disks {
		bad := slices.DeleteFunc(slices.Clone(all), func(b rounds.BadBlock) bool { return b.Disk != d.Name })
		if len(bad) == 0 {
			continue
		}
		text := fmt.Sprintf("sector %d of disk %s (now /dev/%s) is unreadable", bad[0].Offset/redoubt.SectorSize, d.Name, d.Device)
		if len(bad) > 1 {
			text += fmt.Sprintf(" (%d bad blocks in all)", len(bad))
		}
		found = append(found, text)
	}
	if found == nil {
		return nil
	}
	return a.problem("replace the disk; overwriting the sector may also repair it",
		"%s; recovery points keep the earlier content of each bad block of 4 KiB, or zeros", strings.Join(found, ", and "))
}

// Answers implements freeze.Guest.
func (*Agent) Answers() bool { return true }

// Freeze implements freeze.Guest. It freezes the file systems on the protected disks.
func (a *Agent) Freeze(ctx context.Context) error {
	in, err := a.takeInventory(inventoryAge)
	if err != nil {
		return err
	}
	var devices []string
	for _, d := range in.Disks {
		devices = append(devices, d.Device)
	}
	// The caller ends ctx when this returns, which must not end the freeze.
	release, err := a.computer.Freeze(context.WithoutCancel(ctx), devices, freezeLimit)
	if err == nil {
		a.thaw.Store(&release)
	}
	return err
}

// Thaw implements freeze.Guest. It returns an error if the limit has already ended the freeze.
func (a *Agent) Thaw(context.Context) error {
	if release := a.thaw.Swap(nil); release != nil {
		return (*release)()
	}
	return nil
}
