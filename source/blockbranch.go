package source

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
)

// noBranchFile, in the group's folder, lets Redoubt overwrite what only the disks have, once.
const noBranchFile = "without-branch"

// waived reports whether the operator wants no branch, and uses that permission up.
func (br *branches) waived() bool {
	path := filepath.Join(br.folder(), noBranchFile)
	if os.Remove(path) != nil {
		return false
	}
	br.log.Warn("as the operator requested, blocks that exist only on this host are overwritten without being saved as a branch", "because", path)
	return true
}

// hasWaiver is waived without using the permission up.
func (br *branches) hasWaiver() bool {
	_, err := os.Stat(filepath.Join(br.folder(), noBranchFile))
	return err == nil
}

// expireWaiver withdraws a permission that was not needed. It was given for the data that the disks
// held then, and must not discard the writes that a later failover loses.
func (c *core) expireWaiver() {
	path := filepath.Join(c.folder(), noBranchFile)
	if _, err := os.Lstat(path); err != nil {
		return
	}
	if err := errors.Join(os.Remove(path), vfs.OS.SyncDir(c.folder())); err != nil {
		c.log.Error("cannot delete an unused permission to discard lost writes; delete the file before the next failover", "file", path, "err", err)
		return
	}
	c.log.Info("deleted an unused permission to discard lost writes", "file", path)
}

func (br *branches) howToWaive() string {
	return "run on " + br.host.Name + ": " + touch(filepath.Join(br.folder(), noBranchFile))
}

// saveDiffering keeps what the disks hold in the extents as a new branch on the point at, before a
// repair overwrites it. It returns the branch's ID, which is empty if the operator wants none.
func (br *branches) saveDiffering(ctx context.Context, at redoubt.Position, extents []compare.DiskExtent) (string, error) {
	if br.waived() {
		return "", nil
	}
	changed := map[redoubt.DiskID][]redoubt.Extent{}
	for _, x := range extents {
		changed[x.Disk] = append(changed[x.Disk], x.Extent)
	}
	id := br.newID(at, branchid.Differing)
	if err := br.saveBlocks(ctx, id, at, br.authority.identity().Disks, changed); err != nil {
		return "", &redoubt.Error{Op: "save the differing blocks as branch", Object: br.dir(id), Err: err,
			Hint: "nothing was overwritten. To continue without a copy of these blocks, " + br.howToWaive()}
	}
	return id, nil
}

// branchReserve is what a branch of blocks leaves free of its file system, in bytes:
// nothing but the disks bounds its size, and other groups write there.
const branchReserve = 128 << 20

// saveBlocks makes a branch on the point at, of what the disks hold in the extents.
func (br *branches) saveBlocks(ctx context.Context, id string, at redoubt.Position, disks []redoubt.Disk, changed map[redoubt.DiskID][]redoubt.Extent) error {
	br.disks.DropSharedCache()
	buf := make([]byte, redoubt.MaxWriteData)
	var ws []redoubt.Write
	var need uint64
	for _, d := range disks {
		for _, e := range changed[d.ID] {
			for e = e.Intersect(redoubt.Extent{Len: d.Size}); !e.Empty(); {
				w, err := br.nextRecord(d.ID, e, buf)
				if err = errors.Join(err, ctx.Err()); err != nil {
					return err
				}
				if n := len(ws) - 1; n >= 0 && w.Kind == redoubt.KindZero && adjoins(ws[n], w) {
					ws[n].Extent.Len += w.Extent.Len
				} else if ws = append(ws, w); w.Kind == redoubt.KindWrite {
					need += w.Extent.Len
				}
				e.Off, e.Len = w.Extent.End(), e.Len-w.Extent.Len
			}
		}
	}
	need += need/16 + uint64(len(ws))*4096 + branchReserve // the ends of segments, and a page for each record
	if err := br.noteBase(ctx, id, at); err != nil {
		return err
	}
	info, err := br.journal.MakeBranch(br.dir(id), at, func(add func(redoubt.Write) error) error {
		if free, _, err := vfs.Space(br.dir("")); err == nil && free < need {
			return fmt.Errorf("the branch needs %d MiB, and its file system has only %d MiB free: %w", need>>20, free>>20, redoubt.ErrState)
		}
		for _, w := range ws {
			if w.Kind == redoubt.KindWrite {
				w.Data = buf[:w.Extent.Len]
				if err := br.disks.ReadCurrent(w.Disk, w.Data, w.Extent.Off); err != nil {
					return err
				}
				w.CRC = redoubt.Checksum(w.Data)
			}
			if err := errors.Join(ctx.Err(), add(w)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return noteBranch(br.dir(id), info)
}

// nextRecord returns the record, without data, that saves the beginning of e. It reads the data
// to find zeros, because a new block device reports no holes.
func (br *branches) nextRecord(d redoubt.DiskID, e redoubt.Extent, buf []byte) (redoubt.Write, error) {
	w := redoubt.Write{Disk: d, Kind: redoubt.KindZero, Extent: e}
	data, ok := br.disks.NextData(d, e.Off)
	if !ok {
		return w, nil
	}
	if data.Off > e.Off {
		w.Extent.Len = min(e.Len, data.Off-e.Off)
		return w, nil
	}
	p := buf[:min(e.Len, uint64(len(buf)))]
	err := br.disks.ReadCurrent(d, p, e.Off)
	if w.Extent.Len = uint64(len(p)); !onlyZeros(p) {
		w.Kind = redoubt.KindWrite
	}
	return w, err
}

// adjoins reports whether next is of the same kind as w, and begins where w ends.
func adjoins(w, next redoubt.Write) bool {
	return w.Kind == next.Kind && w.Disk == next.Disk && w.Extent.End() == next.Extent.Off
}
