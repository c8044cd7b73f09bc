package source

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// sizesKey holds the sizes that the journal's records have told. A disk that is
// larger in the identity was growing when the host went down.
const sizesKey = "sizes"

// growth makes disks larger while they are used.
type growth struct {
	*core
	authority *authority
	declared  sync.Map   // DiskID to declaration: the sizes that the stream has told
	sizing    sync.Mutex // held while a size is changed or declared: none follows a larger one
}

// grow does Group.Grow. The order of steps: the identity, so that the image is opened with the new
// size; the journal, in the one order of writes; what the journal has told; and
// only then may clients use it.
func (gr *growth) grow(ctx context.Context, name string, size uint64) (before, after redoubt.Disk, err error) {
	gr.authority.step.Lock()
	defer gr.authority.step.Unlock()
	fail := func(err error, hint string) (redoubt.Disk, redoubt.Disk, error) {
		return before, after, &redoubt.Error{Op: "grow disk", Object: name, Err: err, Hint: hint}
	}
	disks := slices.Clone(gr.authority.identity().Disks)
	i := slices.IndexFunc(disks, func(d redoubt.Disk) bool { return d.Name == name })
	if i < 0 {
		return fail(redoubt.ErrNotFound, "`redoubt disk list` names the disks")
	}
	before, after = disks[i], disks[i]
	if err := gr.authority.onlyWriter("grow disk", name, "grow it when the group is back here"); err != nil {
		return before, after, err
	}
	if gr.authority.identity().joins(before.ID) {
		return fail(fmt.Errorf("it is being added: %w", redoubt.ErrState), "wait until it is a part of the group's points; `redoubt status` shows it")
	}
	room, err := gr.disks.Room(before.ID)
	if err != nil {
		return before, after, err
	}
	sector := uint64(max(redoubt.SectorSize, before.Sector))
	if size == 0 {
		size = room - room%sector
	}
	switch {
	case size == before.Size:
		return before, before, nil
	case size < before.Size:
		return fail(fmt.Errorf("it has %d bytes and would have %d: %w", before.Size, size, redoubt.ErrInvalid), "a protected disk does not shrink; protect a smaller one beside it")
	case size > room:
		return fail(fmt.Errorf("its image has %d bytes only: %w", room, redoubt.ErrInvalid), "enlarge the image or device first, for example with truncate or lvextend")
	case size > redoubt.MaxDiskSize || size%sector != 0:
		return fail(fmt.Errorf("%d bytes: %w", size, redoubt.ErrInvalid), fmt.Sprintf("a size is a multiple of %d, up to %d", sector, uint64(redoubt.MaxDiskSize)))
	}
	if err := gr.noteSize(before); err != nil {
		return before, after, err
	}
	after.Size = size
	disks[i] = after
	gr.sizing.Lock()
	err = gr.authority.changeIdentity(func(id *identity) { id.Disks = disks })
	gr.sizing.Unlock()
	if err != nil {
		return before, after, err
	}
	if err := gr.enlarge(ctx, before.Size, after); err != nil {
		return before, after, err
	}
	gr.log.Info("disk grown", "disk", name, "from", before.Size, "to", after.Size)
	return before, after, nil
}

// enlarge journals that d has grown from so many bytes, and lets clients use it.
func (gr *growth) enlarge(ctx context.Context, from uint64, d redoubt.Disk) error {
	return gr.disks.Grow(ctx, d.ID, from, d.Size, func() error {
		told, err := gr.told()
		if err != nil {
			return err
		}
		told[d.ID] = d.Size
		gr.note(d)
		return gr.putState(sizesKey, told)
	})
}

// noteSize remembers the size of a disk that has not grown yet.
func (gr *growth) noteSize(d redoubt.Disk) error {
	told, err := gr.told()
	if err != nil || told[d.ID] != 0 {
		return err
	}
	told[d.ID] = d.Size
	return gr.putState(sizesKey, told)
}

func (gr *growth) told() (map[redoubt.DiskID]uint64, error) {
	told, ok, err := loadState[map[redoubt.DiskID]uint64](gr.core, sizesKey)
	if !ok {
		told = map[redoubt.DiskID]uint64{}
	}
	return told, err
}

// finish ends the growth of disks that a crash has interrupted. No client is
// served yet.
func (gr *growth) finish() error {
	told, err := gr.told()
	if err != nil {
		return err
	}
	if gr.authority.Role().Mode != ModeWriter {
		return nil // the disks follow another writer
	}
	first := len(told) == 0
	for _, d := range gr.authority.identity().Disks {
		from, known := told[d.ID]
		switch {
		case first && !known:
			told[d.ID] = d.Size
		case known && from < d.Size:
			if err := gr.enlarge(context.Background(), from, d); err != nil {
				return err
			}
		}
	}
	if first {
		return gr.putState(sizesKey, told)
	}
	return nil
}

// declaration is a size that was told in an epoch.
type declaration struct {
	epoch redoubt.Epoch
	size  uint64
}

// note remembers that a disk's size is in the stream.
func (gr *growth) note(d redoubt.Disk) {
	gr.declared.Store(d.ID, declaration{gr.authority.Role().Epoch, d.Size})
}

// declare tells the sizes of disks that the secondary takes for smaller: the
// record that said it was in a journal that is gone, or belongs to a history
// that was left.
func (gr *growth) declare(w ship.Welcome) error {
	gr.sizing.Lock()
	defer gr.sizing.Unlock()
	for _, d := range gr.authority.identity().Disks {
		i := slices.IndexFunc(w.Disks, func(k redoubt.Disk) bool { return k.ID == d.ID })
		told, _ := gr.declared.Load(d.ID)
		if i < 0 || w.Disks[i].Size >= d.Size || told == (declaration{w.Epoch, d.Size}) {
			continue
		}
		ws := []redoubt.Write{{Disk: d.ID, Kind: redoubt.KindResize, Extent: redoubt.Extent{Off: d.Size}}}
		if err := gr.disks.AppendControl(ws); err != nil {
			return err
		}
		gr.note(d)
	}
	return nil
}

// repeat is declare after the journal has given up records, which may have told sizes.
func (gr *growth) repeat(w *ship.Welcome) error {
	gr.declared.Clear()
	if w == nil {
		return nil
	}
	return gr.declare(*w)
}
