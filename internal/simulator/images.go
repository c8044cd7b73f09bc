package simulator

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// imagePath returns the path of a disk's image at the source, from the working directory.
func imagePath(name string) string { return filepath.Join(sourceName, "images", name) }

func writeAt(path string, b []byte, off int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, off)
	return errors.Join(err, f.Close())
}

// newImage makes a new file for a disk, with data in its first places.
func (s *site) newImage(name string, size int64, places int) {
	s.makeRoom(s.source())
	image := &file{mode: 0o600, size: size, data: map[int64][]byte{}}
	for place := range places {
		image.data[int64(place)*placeSize] = s.model.newStamp().block()
	}
	must(image.write(imagePath(name) + ".new"))
	must(os.Rename(imagePath(name)+".new", imagePath(name)))
	if !slices.Contains(s.disks, name) {
		s.disks = append(s.disks, name)
	}
}

// imageSize returns 0 if there is no such image.
func imageSize(name string) int64 {
	info, err := os.Stat(imagePath(name))
	if err != nil {
		return 0
	}
	return info.Size()
}

// readImages returns what the source's image files hold.
func (s *site) readImages() content {
	c := content{}
	for _, name := range s.disks {
		if f := readFile(imagePath(name)); f != nil {
			c[name] = disk{}
			for off, data := range f.data {
				c[name].add(uint64(off), data)
			}
		}
	}
	return c
}

func hasDisk(g *adminv1.Group, name string) bool {
	return slices.ContainsFunc(g.GetDisks(), func(d *adminv1.Disk) bool { return d.GetName() == name })
}

// addDisk adds a disk that has data on it already.
func (s *site) addDisk(name string) {
	if g := s.refresh(s.source()); g == nil || hasDisk(g, name) {
		return
	}
	if imageSize(name) == 0 {
		s.newImage(name, mib, 3)
	}
	s.redoubt(s.source(), "disk", "add", group, name+"="+imagePath(name))
}

// growDisk enlarges an image and then the disk. If written is set, another program has put data
// into the new space, as resize2fs does; the command must keep that or refuse.
func (s *site) growDisk(name string, written bool) {
	source, size := s.source(), imageSize(name)
	if size == 0 || size >= 4*mib {
		return
	}
	s.makeRoom(source)
	must(os.Truncate(imagePath(name), size+mib))
	want := zeros
	if written {
		want = s.model.newStamp()
		must(writeAt(imagePath(name), want.block(), size))
		s.model.doubt = s.model.newStamp()
	}
	if ok, _ := s.redoubt(source, "disk", "grow", group, name); !ok || !writable(s.refresh(source)) {
		return
	}
	if got, err := s.readServed(source, source.group.Disks); err == nil && got[name] != nil && got[name][uint64(size)] != want {
		fail("lost write", "disk grow replaced write %d in the new space of %s with %d", want, name, got[name][uint64(size)])
	}
}

// changeImage writes to an image behind Redoubt's back.
func (s *site) changeImage(name string, place int) {
	if size := imageSize(name); size >= mib {
		s.makeRoom(s.source())
		must(writeAt(imagePath(name), s.model.newStamp().block(), int64(place)*placeSize%size))
		s.model.tampered()
	}
}

// corruptImage changes a block of an image as a failing medium does, without a trace in its metadata.
func (s *site) corruptImage(name string, place int) {
	if size := imageSize(name); size >= mib {
		s.makeRoom(s.source())
		must(writeSilently(imagePath(name), s.model.newStamp().block(), int64(place)*placeSize%size))
		s.model.tampered()
		s.model.silent = true
	}
}

// writeSilently writes through a mapping, which on a tmpfs leaves the times of the file as they are.
func writeSilently(path string, b []byte, off int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	mapped, err := unix.Mmap(int(f.Fd()), off, len(b), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err == nil {
		copy(mapped, b)
		err = unix.Munmap(mapped)
	}
	return errors.Join(err, f.Close())
}

// replaceImage puts an empty file in the place of an image.
func (s *site) replaceImage(name string) {
	if size := imageSize(name); size > 0 {
		s.newImage(name, size, 0)
		s.model.tampered()
	}
}

// reinstall gives the source an empty system and empty disks, and protects them under the old
// names. how is same, reversed for another order of the disks, or larger.
func (s *site) reinstall(how string) {
	source := s.source()
	s.stop(source)
	s.makeRoom(source)
	for _, dir := range []string{"data", "state"} {
		folder{"data": {mode: os.ModeDir | 0o700}}.restore(source.dir, dir)
	}
	source.undo = nil
	disks := slices.Clone(s.groupDisks)
	if how == "reversed" {
		slices.Reverse(disks)
	}
	var names []string
	for _, d := range disks {
		size := int64(d.GetSize())
		if how == "larger" {
			size += mib
		}
		s.newImage(d.GetName(), size, 0)
		names = append(names, d.GetName())
	}
	s.model.tampered()
	s.model.restored([]*host{source})
	s.start(source)
	s.protect(names...)
}
