package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt/bench/coldcache"
	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// diskSize returns the size of a kind of image in bytes.
func (o options) diskSize(d disk) int64 {
	switch d {
	case diskLong:
		return o.long
	case diskVast:
		return o.vast
	}
	return o.size
}

// master returns the path of an image that rivals share. Kinds of equal size share one.
func (o options) master(d disk) string {
	return filepath.Join(o.dir, fmt.Sprint("master", o.diskSize(d)))
}

// makeMasters makes the images that the jobs need, but for the sparse one,
// which is new for each measurement.
func makeMasters(o options, jobs []job) error {
	for _, j := range jobs {
		path := o.master(j.disk)
		if _, err := os.Stat(path); j.disk == diskSparse || err == nil {
			continue
		}
		if err := rig.RandomImage(path, o.diskSize(j.disk)); err != nil {
			return err
		}
	}
	return nil
}

// workplace makes a new folder with the image for one measurement: a link to
// the master, so that all rivals write the same blocks of the disk, or a hole.
// All is synced, so that no rival pays for another's dirty pages.
func workplace(o options, d disk) (dir, img string, err error) {
	if dir, err = os.MkdirTemp(o.dir, "v"); err != nil {
		return "", "", err
	}
	img = filepath.Join(dir, "disk")
	if d == diskSparse {
		err = rig.SparseImage(img, o.diskSize(d))
	} else {
		err = os.Link(o.master(d), img)
	}
	syscall.Sync()
	if err == nil && d != diskSparse {
		err = setCache(img, o.cold)
	}
	return dir, img, err
}

// setCache has the page cache hold all of an image, or none of it: else a rival
// that writes past the cache would decide what the next one finds there.
func setCache(img string, cold bool) error {
	if cold {
		return vfs.Evict(img)
	}
	f, err := os.Open(img)
	if err != nil {
		return err
	}
	defer f.Close()
	for buf := make([]byte, 1<<20); err == nil; {
		_, err = f.Read(buf)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// evictAndWait evicts the files in dir from the page cache. A virtual machine may hand freed memory
// back to its host two seconds later, which stalls its disk. So evictAndWait waits until that is
// over, and then evicts what has been read meanwhile.
func evictAndWait(dir string) error {
	if err := coldcache.Drop(dir); err != nil {
		return err
	}
	time.Sleep(3 * time.Second)
	return coldcache.Drop(dir)
}
