package blockdev

import (
	"errors"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// directFile is a further descriptor of an image, with O_DIRECT. It is opened when it is first needed.
type directFile struct {
	once   sync.Once
	fd     int
	opened bool        // set inside once
	usable atomic.Bool // opened, and it has refused no request
}

// prefersDirect implements directWriter. Pages that the cache has cost nothing but
// the copy, and somebody may read them again. Linux tells which these are since 6.5.
func (im *Image) prefersDirect(e redoubt.Extent) bool {
	if im.use("inspect disk") != nil {
		return false
	}
	defer im.life.RUnlock()
	var pages unix.Cachestat_t
	return unix.Cachestat(uint(im.fd), &unix.CachestatRange{Off: e.Off, Len: e.Len}, &pages, 0) == nil && pages.Cache == 0 && im.openDirect()
}

// openDirect reports whether the image takes direct writes. The caller holds im.life.
func (im *Image) openDirect() bool {
	im.direct.once.Do(func() {
		if im.coherent() {
			im.direct.reopen(im.fd, unix.O_WRONLY)
		}
	})
	return im.direct.usable.Load()
}

// reopen opens the file behind fd again, with O_DIRECT. It is called inside d.once.
func (d *directFile) reopen(fd, mode int) {
	// Not by its path, which may name another file by now.
	fd, err := unix.Open(descriptorPath(fd), mode|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	d.fd, d.opened = fd, err == nil
	d.usable.Store(d.opened)
}

// coherent reports whether the kernel is known to drop the cached pages of a range
// after a direct write, too: read-ahead may have fetched old content meanwhile.
func (im *Image) coherent() bool {
	return im.device || im.isFileOn(unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC)
}

// writeDirect implements directWriter.
func (im *Image) writeDirect(p []byte, off uint64) error {
	if err := im.use("write to disk"); err != nil {
		return err
	}
	defer im.life.RUnlock()
	im.watch.beginWrite()
	defer im.watch.endWrite()
	err := im.writeAt(im.direct.fd, p, off)
	if errors.Is(err, unix.EINVAL) { // it wants another alignment
		im.direct.usable.Store(false)
		return &redoubt.Error{Op: "write with direct I/O to disk", Object: im.path, Err: errors.ErrUnsupported}
	}
	return err
}

// close releases the descriptor. Nobody uses the image any more.
func (d *directFile) close() error {
	if !d.opened {
		return nil
	}
	return unix.Close(d.fd)
}
