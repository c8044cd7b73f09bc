package blockdev

import (
	"errors"
	"io"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
)

const (
	// uncachedPiece is the most bytes that one direct read asks for. File systems hold
	// writes to the file back while it runs.
	uncachedPiece = 512 << 10
	// uncachedAlign is a multiple of the sector size of the devices in use.
	uncachedAlign = 4096
)

// ReadUncached is ReadCurrent, but reads what memory and the journal do not have from
// the medium, holes included. It neither fills the page cache nor evicts anything from it.
// An image that has become shorter than its disk is an error that wraps redoubt.ErrCorrupt.
func (g *Group) ReadUncached(d redoubt.DiskID, p []byte, off uint64) error {
	dk, err := g.disk("read disk", d, redoubt.Extent{Off: off, Len: uint64(len(p))})
	if err != nil {
		return err
	}
	read := dk.backing.ReadAt
	if u, ok := dk.backing.(uncachedReader); ok {
		read = u.readUncached
	}
	_, err = dk.readVia(p, off, true, func(p []byte, off uint64) (bool, error) { return true, read(p, off) })
	return err
}

// DropCache makes later reads of the images come from the medium. It is for a copy of disks that
// may have changed underneath the page cache.
func (g *Group) DropCache() { g.dropCache(true) }

// DropSharedCache is DropCache for devices and for files on servers. Other writers can bypass their
// page cache, for example through a partition.
func (g *Group) DropSharedCache() { g.dropCache(false) }

func (g *Group) dropCache(localFiles bool) {
	for _, v := range g.present() {
		if u, ok := v.disk.backing.(uncachedReader); ok {
			u.dropCache(localFiles)
		}
	}
}

// dropCache implements uncachedReader.
func (im *Image) dropCache(localFiles bool) {
	if im.use("drop the cache of disk") != nil {
		return
	}
	defer im.life.RUnlock()
	if localFiles || !im.stampsAtOnce() {
		im.evict()
	}
}

// evict empties the image's page cache. The kernel keeps dirty pages, so they are written back first.
// That uses another descriptor, or the next Sync would not report a failure. The caller holds im.life.
func (im *Image) evict() {
	if im.openUncached() {
		_ = unix.SyncFileRange(im.uncached.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	}
	_ = unix.Fadvise(im.fd, 0, 0, unix.FADV_DONTNEED) // fails only for invalid arguments
}

// openUncached reports whether the image can be read with direct I/O.
func (im *Image) openUncached() bool {
	im.uncached.once.Do(func() { im.uncached.reopen(im.fd, unix.O_RDONLY) })
	return im.uncached.usable.Load()
}

// readUncached implements uncachedReader. The kernel writes dirty pages of the range
// back before a direct read, so the result includes every completed write.
func (im *Image) readUncached(p []byte, off uint64) error {
	if err := im.use("read disk"); err != nil {
		return err
	}
	defer im.life.RUnlock()
	if im.openUncached() {
		err := im.readDirect(p, off)
		if !errors.Is(err, unix.EINVAL) {
			return im.readError(err)
		}
		im.uncached.usable.Store(false) // the file system wants another alignment
	}
	return im.readError(im.readAndDrop(p, off))
}

// readDirect reads through an aligned buffer where p or off is not aligned.
func (im *Image) readDirect(p []byte, off uint64) error {
	buf := slab.Get(uncachedPiece)
	defer slab.Put(buf)
	for len(p) > 0 {
		skip := int(off % uncachedAlign)
		want := min(uncachedPiece, (skip+len(p)+uncachedAlign-1)&^(uncachedAlign-1))
		into, inPlace := buf, skip == 0 && want <= len(p) && len(slab.FromPage(p)) == len(p)
		if inPlace {
			into = p
		}
		n, err := unix.Pread(im.uncached.fd, into[:want], int64(off)-int64(skip))
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return err
		case n <= skip:
			return io.ErrUnexpectedEOF
		}
		if !inPlace {
			n = copy(p, buf[skip:n])
		}
		p, off = p[n:], off+uint64(n)
	}
	return nil
}

// readAndDrop is for file systems without direct I/O. It reads through the page cache
// and drops the pages again, unless some of them may have been in use before.
func (im *Image) readAndDrop(p []byte, off uint64) error {
	var pages unix.Cachestat_t
	if unix.Cachestat(uint(im.fd), &unix.CachestatRange{Off: off, Len: uint64(len(p))}, &pages, 0) == nil && pages.Cache == 0 {
		defer func() { _ = unix.Fadvise(im.fd, int64(off), int64(len(p)), unix.FADV_DONTNEED) }() // a hint
	}
	return im.readAt(p, off)
}
