package source

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// After a crash, the journal's last writes are replayed over the images. If an image was used without
// Redoubt in the meantime, that would overwrite newer data. So before the replay, both versions are kept:
//
//   - If the image is known to have been written later, it wins. The journal's writes are saved as a
//     branch, and the image's blocks are appended to the journal, so the replay ends with them.
//   - If that is only possible, as with a copy of the image, the journal wins, because the image may
//     lack acknowledged writes. The blocks that the replay overwrites are saved as a branch.
//
// The decision is stored before the first step, because the steps destroy the evidence for it.

const (
	newerImagesKey = "newer-images"
	// removedFile, in the folder of a group that was removed with writes left in its journal, has a removal.
	removedFile = "removed"
)

// removal says that Redoubt has not written to the images since the file's mtime, unless the group
// was started again.
type removal struct {
	Start uint64 `json:"start"` // the group's last one
}

// noteRemoval is called for a removed group that leaves its journal behind.
func (c *Config) noteRemoval(name redoubt.GroupID) error {
	id, known, _ := readIdentity(c.groupDir(name)) // without it, the journal is not replayed
	if !known {
		return nil
	}
	return writeJSON(filepath.Join(c.groupDir(name), removedFile), removal{id.Journal.Start})
}

// removedAt returns when the group was removed in Unix nanoseconds, or 0 if it was not since its last start.
func (o *opening) removedAt() (int64, error) {
	var r removal
	path := filepath.Join(o.folder(), removedFile)
	if found, err := readJSON(path, &r, "read", "delete the file"); !found || r.Start != o.id.Journal.Start {
		return 0, err
	}
	stamp, err := blockdev.StampOf(path)
	return stamp.Modified, err
}

// newerImages is the decision.
type newerImages struct {
	Later    []redoubt.DiskID `json:"later,omitempty"`    // their images were written after the journal
	Possibly []redoubt.DiskID `json:"possibly,omitempty"` // theirs may have been
	// These are the IDs of the branches, once they are chosen.
	JournalBranch string `json:"journal_branch,omitempty"`
	ImageBranch   string `json:"image_branch,omitempty"`
}

// imageGuard keeps the replay of a group's journal from destroying data in its images.
type imageGuard struct {
	*opening
	branches *branches
	verify   *verifier
	plan     newerImages
}

// guardImages comes before anything changes the images, their traces or their marks.
func (g *Group) guardImages(o *opening) error {
	if g.cfg.Server { // its only image is generated
		return nil
	}
	ig := &imageGuard{opening: o, branches: g.branches, verify: g.verify}
	if err := ig.run(); err != nil {
		return &redoubt.Error{Op: "open group", Object: string(g.cfg.Name), Err: fmt.Errorf("the journal's last writes may overwrite newer data in the images, and the two versions cannot both be kept: %w", err),
			Hint: "the images are unchanged. Free some space in data_dir and try again. To keep the images and lose those writes, move " + g.journalDir() + " elsewhere, then run " +
				touch(filepath.Join(g.folder(), withoutFile)) + "; or, to apply the writes anyway, " + g.branches.howToWaive()}
	}
	return nil
}

func (ig *imageGuard) run() error {
	var resumed bool
	var err error
	if ig.plan, resumed, err = loadState[newerImages](ig.core, newerImagesKey); err != nil {
		return err
	}
	if !resumed {
		if err := ig.decide(); err != nil || len(ig.plan.Later)+len(ig.plan.Possibly) == 0 {
			return err
		}
	}
	if !ig.branches.waived() {
		if err := ig.keepBoth(); err != nil {
			return err
		}
	}
	return ig.journal.PutState(newerImagesKey, nil)
}

// decide finds the images that are, or may be, newer than the journal's unapplied writes.
func (ig *imageGuard) decide() error {
	head := ig.journal.Head()
	if ig.journal.Applied() == head.LSN {
		return nil
	}
	removedAt, err := ig.removedAt()
	if err != nil {
		return err
	}
	removed := removedAt != 0
	takesWrites := whyBarred(ig.authority.Role(), ig.authority.lastStop()) == nil
	for i, im := range ig.images {
		if im == nil {
			continue
		}
		id := ig.disks[i].ID
		stamp, err := blockdev.StampOf(im.Path())
		if err != nil {
			return err
		}
		mark, _, err := markImage(im.Path())
		if err != nil {
			return err
		}
		oldMark, marked := ig.id.Images[id]
		replaced := marked && !oldMark.leadsTo(im.Path(), mark)
		t := ig.lastTrace(im.Path())
		traced := t.Store == ig.store && t.Modified != 0 // A copy that has the trace has kept its mtime too.
		afterCrash := traced && stamp.Modified > t.Modified && !t.explains(stamp.Modified, head, ig.journal.HeadTime())
		afterRemoval := removed && (traced || !replaced) && stamp.Modified > removedAt
		newCopy := replaced && !traced && stamp.Modified > ig.journal.HeadTime()
		freedDevice := removed && mark.Inode == 0 // It has no mtime.
		switch later := afterCrash || afterRemoval; {
		case later && takesWrites:
			ig.plan.Later = append(ig.plan.Later, id)
		case later || newCopy || freedDevice:
			ig.plan.Possibly = append(ig.plan.Possibly, id)
		}
	}
	return nil
}

// keepBoth carries out the plan. It can be repeated after a crash or an error.
func (ig *imageGuard) keepBoth() error {
	overwritten, err := ig.differing(ig.plan.Possibly, false)
	if err != nil {
		return err
	}
	if len(overwritten) > 0 {
		fill := func(add func(redoubt.Write) error) error { return ig.eachBlock(overwritten, add) }
		if err := ig.save(&ig.plan.ImageBranch, branchid.Differing, fill); err != nil {
			return err
		}
		ig.log.Warn("replaying the journal over an image that may be newer; the blocks that this overwrites are saved as a branch", "branch", ig.plan.ImageBranch)
	}
	newer, err := ig.differing(ig.plan.Later, true)
	if err != nil || len(newer) == 0 {
		return err
	}
	if err := ig.save(&ig.plan.JournalBranch, branchid.Partial, ig.eachLastWrite); err != nil {
		return err
	}
	cause := "an image was modified after redoubtd crashed, and was kept as it is; the journal's last writes are in branch " + ig.plan.JournalBranch
	if err := ig.verify.report(trust.SuspectedChange, cause, ig.plan.Later...); err != nil {
		return err
	}
	err = ig.eachBlock(newer, func(w redoubt.Write) error { return ig.journal.Append([]redoubt.Write{w}) })
	return cmp.Or(err, ig.journal.Sync(context.Background(), ig.journal.Head().LSN))
}

// base returns the last position that the secondary site has confirmed.
func (ig *imageGuard) base() redoubt.Position {
	return ig.authority.Role().position(ig.lastConfirmed())
}

// save makes a branch on base, unless an earlier attempt has. id is a field of the plan.
func (ig *imageGuard) save(id *string, kind branchid.Kind, fill func(add func(redoubt.Write) error) error) error {
	at, br := ig.base(), ig.branches
	if *id == "" {
		*id = br.newID(at, kind)
	}
	if err := ig.putState(newerImagesKey, ig.plan); err != nil || br.exists(*id) {
		return err
	}
	if err := br.noteBase(context.Background(), *id, at); err != nil {
		return err
	}
	info, err := ig.journal.MakeBranch(br.dir(*id), at, func(add func(redoubt.Write) error) error {
		return fill(func(w redoubt.Write) error {
			if free, _, err := vfs.Space(br.dir("")); err == nil && free < branchReserve {
				return fmt.Errorf("the file system of %s has only %d MiB free: %w", br.dir(""), free>>20, redoubt.ErrState)
			}
			return add(w)
		})
	})
	if err != nil {
		return err
	}
	return noteBranch(br.dir(*id), info)
}

// eachLastWrite calls fn with the journal's writes that are not applied, or not replicated.
func (ig *imageGuard) eachLastWrite(fn func(redoubt.Write) error) error {
	from := max(ig.journal.Tail(), min(ig.journal.Applied(), ig.base().LSN)+1)
	return ig.journal.Replay(from, func(w *redoubt.Write) error {
		if w.Kind != redoubt.KindWrite && !w.Kind.Zeroes() {
			return nil
		}
		return fn(redoubt.Write{Disk: w.Disk, Kind: w.Kind, Extent: w.Extent, Data: w.Data, CRC: w.CRC})
	})
}

// differing returns the ranges of these disks that the replay may change. Unless zeros is set, it
// leaves out those where the image has only zeros, as a new one does.
func (ig *imageGuard) differing(disks []redoubt.DiskID, zeros bool) (map[redoubt.DiskID][]redoubt.Extent, error) {
	if len(disks) == 0 {
		return nil, nil
	}
	type place struct {
		disk redoubt.DiskID
		redoubt.Extent
	}
	differs, buf := map[place][]redoubt.Extent{}, make([]byte, redoubt.MaxWriteData)
	err := ig.journal.Visit(ig.journal.Applied()+1, func(w *redoubt.Write) error {
		if !slices.Contains(disks, w.Disk) || len(w.Data) == 0 && !w.Kind.Zeroes() {
			return nil
		}
		at, im := place{w.Disk, w.Extent}, ig.images[diskIndex(ig.disks, w.Disk)]
		delete(differs, at) // This write replaces an earlier one.
		parts := []redoubt.Extent{w.Extent.Intersect(redoubt.Extent{Len: im.Size()})}
		if w.Kind.Zeroes() {
			parts = slices.Collect(im.Data(parts[0]))
		}
		return readImage(im, parts, buf, func(e redoubt.Extent, p []byte) error {
			blank := onlyZeros(p)
			same := w.Kind.Zeroes() && blank || bytes.Equal(p, w.Data)
			if !same && (zeros || !blank) {
				differs[at] = append(differs[at], e)
			}
			return nil
		})
	})
	out := map[redoubt.DiskID][]redoubt.Extent{}
	for at, list := range differs {
		out[at.disk] = append(out[at.disk], list...)
	}
	return out, err
}

// eachBlock calls fn with writes of what the images hold in these ranges.
func (ig *imageGuard) eachBlock(ranges map[redoubt.DiskID][]redoubt.Extent, fn func(redoubt.Write) error) error {
	buf := make([]byte, redoubt.MaxWriteData)
	for i, d := range ig.disks {
		err := readImage(ig.images[i], extents.Union(ranges[d.ID]), buf, func(e redoubt.Extent, p []byte) error {
			if onlyZeros(p) {
				return fn(redoubt.Write{Disk: d.ID, Kind: redoubt.KindZero, Extent: e})
			}
			return fn(redoubt.Write{Disk: d.ID, Kind: redoubt.KindWrite, Extent: e, Data: p, CRC: redoubt.Checksum(p)})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// readImage calls fn with the content of the ranges, in pieces that fit buf.
func readImage(im *blockdev.Image, ranges []redoubt.Extent, buf []byte, fn func(redoubt.Extent, []byte) error) error {
	for _, e := range ranges {
		for off := e.Off; off < e.End(); off += uint64(len(buf)) {
			p := buf[:min(e.End()-off, uint64(len(buf)))]
			if err := im.ReadAt(p, off); err != nil {
				return err
			}
			if err := fn(redoubt.Extent{Off: off, Len: uint64(len(p))}, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// onlyZeros reports whether all bytes of p, which is not empty, are zero.
func onlyZeros(p []byte) bool { return p[0] == 0 && bytes.Equal(p[:len(p)-1], p[1:]) }
