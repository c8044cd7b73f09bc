package rescue

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

// storage implements capture.ExclusiveStorage. Nothing else in the rescue system writes to disks.
type storage struct {
	restore *restore
	disks   map[string]*rawDisk
}

// Confirm is called before reverse replication and before each proof. So the computer that the site
// knows as the server is the one whose disks it fails back to.
func (s storage) Confirm(ctx context.Context) error {
	if err := s.restore.checkTargets(); err != nil {
		return err
	}
	return s.restore.description().Send(ctx, s.restore.Call)
}

func (s storage) Disk(name string) capture.Disk {
	if d, ok := s.disks[name]; ok {
		return d
	}
	return nil
}

func (s storage) Close() (err error) {
	for _, d := range s.disks {
		err = errors.Join(err, d.direct.Close(), d.file.Close())
	}
	return err
}

// rawDisk is the start of a block device. The rest of a larger device is left alone.
type rawDisk struct {
	file *os.File // exclusive, so that nothing can mount the disk
	// direct reads from the device, so that a proof is not one of the page cache. The kernel first
	// writes back what the cache has of the range.
	direct *os.File
	size   uint64
}

func openDisk(path string, size uint64) (*rawDisk, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_EXCL, 0)
	if err != nil {
		return nil, err
	}
	flags := os.O_RDONLY | unix.O_DIRECT
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
		flags = os.O_RDONLY // Not every file system has direct reads.
	}
	direct, err := os.OpenFile(path, flags, 0)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &rawDisk{file, direct, size}, nil
}

func (d *rawDisk) Size() uint64 { return d.size }
func (d *rawDisk) Sync() error  { return d.file.Sync() }

func (d *rawDisk) NextData(from uint64) (redoubt.Extent, bool) {
	return redoubt.Extent{Off: from, Len: d.size - min(from, d.size)}, from < d.size
}

func (d *rawDisk) ReadAt(p []byte, off uint64) error {
	skip := int(off % slab.Page)
	size := (skip + len(p) + slab.Page - 1) &^ (slab.Page - 1)
	memory := slab.Get(size + slab.Page)
	defer slab.Put(memory)
	buf := slab.FromPage(memory[:size+slab.Page])[:size]
	if n, err := d.direct.ReadAt(buf, int64(off)-int64(skip)); n < skip+len(p) { // The disk may end within a page.
		return cmp.Or(err, io.ErrUnexpectedEOF)
	}
	copy(p, buf[skip:])
	return nil
}

func (d *rawDisk) WriteAt(p []byte, off uint64) error {
	_, err := d.file.WriteAt(p, int64(off))
	return err
}

func (d *rawDisk) Zero(e redoubt.Extent, punch bool) error {
	mode := uint32(unix.FALLOC_FL_ZERO_RANGE)
	if punch {
		mode = unix.FALLOC_FL_PUNCH_HOLE // On a device it fails unless the range then reads as zeros.
	}
	if unix.Fallocate(int(d.file.Fd()), mode|unix.FALLOC_FL_KEEP_SIZE, int64(e.Off), int64(e.Len)) == nil {
		return nil
	}
	zeros := make([]byte, min(e.Len, 1<<20))
	for off := e.Off; off < e.End(); off += uint64(len(zeros)) {
		if err := d.WriteAt(zeros[:min(uint64(len(zeros)), e.End()-off)], off); err != nil {
			return err
		}
	}
	return nil
}
