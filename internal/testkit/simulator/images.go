package simulator

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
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

// installImage puts a file with a new inode at the path of a disk's image.
func installImage(name string, image *file) {
	must(image.write(imagePath(name) + ".new"))
	must(os.Rename(imagePath(name)+".new", imagePath(name)))
}

// newImage makes a new file for a disk, with data in its first places.
func (s *site) newImage(name string, size int64, places int) {
	s.makeRoom(s.source())
	image := &file{mode: 0o600, size: size, data: map[int64][]byte{}}
	for place := range places {
		image.data[int64(place)*placeSize] = s.model.newStamp().block()
	}
	if s.vm != nil {
		s.vm.Detach(name)
		s.vm.Resize(name, uint64(size))
		for off, data := range image.data {
			s.vm.Write(name, data, uint64(off))
		}
	} else {
		installImage(name, image)
	}
	if !slices.Contains(s.disks, name) {
		s.disks = append(s.disks, name)
	}
}

// diskSize returns 0 if the source has no such image, or its VM no such disk.
func (s *site) diskSize(name string) int64 {
	if s.vm != nil {
		return int64(s.vm.Content(name).Size())
	}
	info, err := os.Stat(imagePath(name))
	if err != nil {
		return 0
	}
	return info.Size()
}

func (s *site) resize(name string, size int64) {
	if s.vm != nil {
		s.vm.Resize(name, uint64(size))
		return
	}
	must(os.Truncate(imagePath(name), size))
}

// readImages returns what the source's image files hold.
func (s *site) readImages() content {
	if s.vm != nil {
		return readMachine(s.vm, s.disks)
	}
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
	if s.diskSize(name) == 0 && name == largeDisk {
		s.newImage(name, largeSize, 3)
	} else if s.diskSize(name) == 0 {
		s.newImage(name, 2*mib, 3) // a smaller disk is never cleared before its copy
	}
	s.addToGroup(name)
}

func (s *site) addToGroup(name string) bool {
	if s.vm != nil {
		_, err := askWithin(commandTimeout, s, s.source(), (*admin.Client).ChangeGroup, &adminv1.ChangeGroupRequest{Group: group, Disks: s.capturedDisks(name)})
		s.logf("add the VM's disk %s: error %v", name, err)
		return err == nil
	}
	ok, _ := s.redoubt(s.source(), "disk", "add", group, name+"="+imagePath(name))
	return ok
}

// growDisk enlarges an image and then the disk. If written is set, another program has put data
// into the new space, as resize2fs does; the command must keep that or refuse.
func (s *site) growDisk(name string, written bool) {
	source, size := s.source(), s.diskSize(name)
	if size == 0 || size >= 4*mib {
		return
	}
	s.makeRoom(source)
	if s.resize(name, size+mib); s.vm != nil { // Redoubt follows by itself
		if written {
			s.guestWrite("write", name, int(size/placeSize), false)
		}
		return
	}
	want := zeros
	if written {
		want = s.model.newStamp()
		must(writeAt(imagePath(name), want.block(), size))
		s.model.doubt = s.model.newStamp()
	}
	if ok, _ := s.redoubt(source, "disk", "grow", group, name); !ok || s.model.imageDetached || !writable(s.refresh(source)) {
		return
	}
	if got, err := s.readServed(source, source.group.Disks); err == nil && got[name] != nil && got[name][uint64(size)] != want {
		fail("lost write", "disk grow replaced write %d in the new space of %s with %d", want, name, got[name][uint64(size)])
	}
}

// placeOffset returns the offset of a place in an image, which may have been truncated to any size.
func placeOffset(place int, size int64) int64 { return int64(place) % (size / placeSize) * placeSize }

// changeImage writes to an image behind Redoubt's back. If a fenced daemon can see that, reverse
// replication must save the block before it overwrites it.
func (s *site) changeImage(name string, place int) {
	source, size := s.source(), s.diskSize(name)
	if size < mib {
		return
	}
	s.makeRoom(source)
	g := s.refresh(source)
	w := write{stamp: s.model.newStamp(), disk: name, off: uint64(placeOffset(place, size)), host: source, epoch: g.GetHead().GetEpoch(), outside: true}
	must(writeAt(imagePath(name), w.stamp.block(), int64(w.off)))
	s.model.tampered()
	if g.GetState() == states.Fenced && hasDisk(g, name) && g.GetAppliedLsn() == g.GetHead().GetLsn() {
		time.Sleep(10 * time.Second) // until the daemon has looked
		s.model.owed[w.stamp] = w
	}
}

// damageBacklog overwrites a write in the image after the journal may have dropped it. The sites
// can then become equal without the write, but must not say Normal. how is running, crashed for a
// daemon that is down at the time, or silent for damage that leaves no trace in the metadata.
func (s *site) damageBacklog(place int, how string) {
	source := s.source()
	if !s.imagesReplicated() || !s.operate(sourceName, []string{"group", "pause", group}) {
		return
	}
	place %= mib / placeSize
	written := s.write("write", "data", place)
	s.burst(6)
	time.Sleep(20 * time.Second) // until the image has the write
	switch dropped := s.refresh(source).GetOverflow() != nil; {
	case how == "crashed":
		s.crash(source)
		s.changeImage("data", place)
		s.start(source)
	case how == "silent" && dropped:
		s.corruptImage("data", place)
	default:
		s.changeImage("data", place)
	}
	s.operate(sourceName, []string{"group", "resume", group})
	if time.Sleep(20 * time.Second); written && normal(s.refresh(source)) {
		fail("unnoticed damage", "%s says Normal although an unreplicated write was overwritten in its image", source.name)
	}
}

// damageInNewEpoch crashes the idle source just after a cancelled failover, and changes an image.
// A resynchronisation that is ordered before the source is back must not end Normal.
func (s *site) damageInNewEpoch(node string, place int) {
	source := s.source()
	time.Sleep(20 * time.Second) // until the image has all writes
	before := s.refresh(source).GetHead()
	if !s.imagesReplicated() || !s.operate(node, []string{"failover", "unplanned", group}) || !s.operate(node, []string{"failover", "cancel", group}) {
		return
	}
	for i := 0; i < 50 && s.refresh(source).GetHead().GetEpoch() == before.GetEpoch(); i++ {
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(100 * time.Millisecond)
	if head := s.refresh(source).GetHead(); head.GetEpoch() <= before.GetEpoch() || head.GetLsn() != before.GetLsn() {
		return
	}
	s.crash(source)
	s.changeImage("data", place)
	s.operate(node, []string{"resync", group})
	s.start(source)
	if time.Sleep(20 * time.Second); normal(s.refresh(source)) {
		fail("unnoticed damage", "%s says Normal although its image was changed after a crash", source.name)
	}
}

// imagesReplicated reports whether the source has images, is healthy, and has replicated every write.
func (s *site) imagesReplicated() bool {
	g := s.refresh(s.source())
	return s.vm == nil && !s.model.imageDetached && normal(g) && caughtUp(g)
}

// dropOverDamage has the journal drop a write to part of a block that is silently damaged. The
// catch-up must not copy the rest of the block, or a verification would find nothing.
func (s *site) dropOverDamage(place int) {
	if !s.imagesReplicated() {
		return
	}
	place %= mib / placeSize
	time.Sleep(20 * time.Second) // until the image has all writes
	s.corruptImage("data", place)
	s.operate(sourceName, []string{"group", "pause", group})
	s.rewriteSector("data", place)
	s.burst(6)
	dropped := s.refresh(s.source()).GetOverflow() != nil
	s.operate(sourceName, []string{"group", "resume", group})
	time.Sleep(10 * time.Second)
	s.operate(sourceName, []string{"verify", group})
	if time.Sleep(10 * time.Second); dropped && normal(s.refresh(s.source())) {
		fail("unnoticed damage", "%s says Normal although a catch-up has replicated a damaged block", sourceName)
	}
}

// corruptImage changes a block of an image as a failing medium does, without a trace in its metadata.
func (s *site) corruptImage(name string, place int) {
	if size := s.diskSize(name); size >= mib {
		s.makeRoom(s.source())
		must(writeSilently(imagePath(name), s.model.newStamp().block(), placeOffset(place, size)))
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
	if size := s.diskSize(name); size > 0 {
		s.newImage(name, size, 0)
		s.model.tampered()
		s.model.imageDetached = true
	}
}

// loseImageWithBacklog replaces an image after a failover. The journal then has the only copy of an
// unreplicated write, which must not be lost. how says what has happened to the journal before.
func (s *site) loseImageWithBacklog(place, how string) {
	node := s.answeringNode()
	if node == nil || !s.imagesReplicated() {
		return
	}
	steps := map[string]string{
		"plain":      "cut s1 all",
		"overflowed": "cut s1 all; wait 10s; burst 20",
		"restored":   "backup s1; write data 1 2 3; wait 1s; cut s1 all; restore s1; start s1",
	}[how]
	for _, step := range ParseSteps(steps + "; write data " + place) {
		s.do(strings.Fields(step))
		s.check()
	}
	last, owed := s.model.owed[s.model.lastStamp]
	s.stop(s.source())
	if !s.operate(node.name, []string{"failover", "unplanned", group}) {
		return
	}
	s.replaceImage("data")
	s.net.Heal()
	if s.start(s.source()); owed {
		s.model.owed[last.stamp] = last
	}
	s.recover()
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
	if source.undo = nil; s.vm != nil {
		s.vm.Stop()
	}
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

// changeSurplus fails over to before a disk grew, and then changes the image beyond production's size.
// A failback with a proof must not leave that data there.
func (s *site) changeSurplus(node string) {
	run := func(line string) bool { return s.operate(node, strings.Fields(line)) }
	if !s.imagesReplicated() {
		return
	}
	first := s.source().group.GetDisks()[0]
	name, before := first.GetName(), first.GetSize()
	if !s.operate(sourceName, []string{"group", "pause", group}) {
		return
	}
	s.growDisk(name, false)
	grown := slices.ContainsFunc(s.refresh(s.source()).GetDisks(), func(d *adminv1.Disk) bool { return d.GetName() == name && d.GetSize() > before })
	if !grown || !run("failover unplanned g") || !run("failover commit g") || !run("reverse g --wait") {
		return
	}
	s.changeImage(name, int(before/placeSize))
	if !run("failback g") {
		return
	}
	if image, _ := os.ReadFile(imagePath(name)); uint64(len(bytes.TrimRight(image, "\x00"))) > before {
		fail("wrong production", "after a failback with a proof, %s has data beyond production's size", name)
	}
}

// changeLateDisk fails over to before a disk was added, and changes that disk's image while the source
// is in the given state. No comparison covers the disk, so a warning must outlast the failback.
func (s *site) changeLateDisk(node, state string) {
	const name = "temp"
	run := func(line string) bool { return s.operate(node, strings.Fields(line)) }
	if !s.imagesReplicated() || hasDisk(s.source().group, name) {
		return
	}
	before := position(s.source().group.GetHead())
	s.addDisk(name)
	if !s.settle(10*time.Second) || !hasDisk(s.source().group, name) {
		return
	}
	changed := false
	for _, line := range []string{"failover unplanned g --at " + before, "failover commit g", "reverse g --wait", "failback g"} {
		if s.checkProduction(); !changed && s.source().group.GetState() == state {
			s.changeImage(name, 1)
			changed = true
			time.Sleep(15 * time.Second)
		}
		if !run(line) {
			return
		}
		time.Sleep(3 * time.Second)
	}
	if time.Sleep(15 * time.Second); changed && s.imagesReplicated() && normal(s.source().group) {
		fail("unnoticed damage", "the source says Normal after it has replicated a change that no verification could check")
	}
}
