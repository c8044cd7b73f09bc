package simulator

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// backup takes a snapshot of each host at one instant, whether or not its daemon runs.
func (s *site) backup(hosts []*host) {
	synctest.Wait()
	for _, h := range hosts {
		h.backup, h.known = readFolder(h.dir), len(s.model.histories)
	}
}

// mayDamage reports whether a mishap may destroy files of this host. Redoubt promises to survive
// the loss of one node only, and only if the other two have their shards. A smaller site has no
// quorum without that node.
func (s *site) mayDamage(h *host) bool {
	if h.role != pki.RoleTarget {
		return true
	}
	if s.size < 3 || s.bitsFlipped || s.victim != nil && s.victim != h {
		return false
	}
	for _, node := range s.named("secondary") {
		g := s.refresh(node)
		r := g.GetRedundancy()
		if node != h && (g == nil || r.GetDegradedSegments()+r.GetBareSegments()+r.GetLostSegments() > 0) {
			return false
		}
	}
	s.victim = h
	return true
}

// restore stops the hosts and puts their backups back, or only the file or folder at part.
func (s *site) restore(which, part string) {
	hosts := s.named(which)
	if len(hosts) == 0 || slices.ContainsFunc(hosts, func(h *host) bool { return h.backup == nil }) {
		return
	}
	if which != "secondary" && !s.mayDamage(hosts[0]) || which == "secondary" && len(s.successors) > 0 {
		return
	}
	s.stop(hosts...)
	for _, h := range hosts {
		s.makeRoom(h)
		h.backup.restore(h.dir, part)
		h.undo = nil
		if h.role == pki.RoleSource && part != "" {
			s.model.tampered()
		}
	}
	if s.model.restored(hosts); which == "secondary" {
		s.model.siteRestored = true
		s.model.catalogRestored = s.model.catalogRestored || part == "data/cluster"
		s.model.forgetSince(hosts[0].known)
	}
}

// reinstallSecondary replaces the secondary by an empty site, if the source has the disks and the
// nodes are still its founders.
func (s *site) reinstallSecondary() {
	nodes := s.named("secondary")
	joined := func(h *host) bool { return h.blank == nil }
	if len(nodes) != s.size || slices.ContainsFunc(nodes, joined) || !slices.Equal(s.writers(), []*host{s.source()}) {
		return
	}
	s.stop(nodes...)
	for _, h := range nodes {
		s.makeRoom(h)
		h.blank.restore(h.dir, "")
		h.backup, h.undo = nil, nil
	}
	s.encryptSite()
	s.model.restored(nodes)
	s.model.forgetSince(0)
	s.each("secondary", s.start)
}

// restoreOthers stops the secondary, and restores and starts all its nodes but one. That one then
// has a history that the others have forgotten.
func (s *site) restoreOthers(kept *host) {
	if !s.mayDamage(kept) {
		return
	}
	s.stop(kept)
	present := readFolder(kept.dir)
	s.restore("secondary", "")
	present.restore(kept.dir, "")
	for _, h := range s.named("secondary") {
		if h != kept {
			s.start(h)
		}
	}
}

// damage deletes, truncates or corrupts a file. Images are damaged under the running daemon, and
// Redoubt's own files while it is stopped.
func (s *site) damage(verb string, h *host, rel string) {
	path := h.path(rel)
	if readFile(path) == nil || !s.mayDamage(h) {
		return
	}
	if verb != "delete-file" && strings.HasSuffix(rel, ".sst") {
		return // Badger would end the process. The next start makes a new index, but here there is none.
	}
	if verb == "flip-bit" && strings.HasSuffix(rel, ".data") {
		return // The model has no place for a flipped bit; corruptProduction changes whole blocks.
	}
	image := strings.HasPrefix(rel, "images/")
	if !image {
		s.stop(h)
	}
	s.makeRoom(h)
	old := readFile(path)
	if old == nil || len(old.data) == 0 {
		return
	}
	if s.model.forgive(); image {
		s.model.tampered()
		s.model.imageDetached = s.model.imageDetached || verb == "delete-file"
	}
	h.undo = append(h.undo, func() error { return old.write(path) })
	first := slices.Min(slices.Collect(maps.Keys(old.data)))
	// Files are often longer than what was written to them.
	middle := len(strings.TrimRight(string(old.data[first]), "\x00")) / 2
	switch verb {
	case "delete-file":
		must(os.Remove(path))
	case "truncate-file":
		if image { // The model cannot name part of a block, so that part becomes zeros.
			must(os.Truncate(path, first+int64(middle-middle%blockSize)))
		}
		must(os.Truncate(path, first+int64(middle)))
	case "flip-bit":
		must(writeAt(path, []byte{old.data[first][middle] ^ 4}, first+int64(middle)))
	}
}

// swapFolder replaces a folder by a copy of itself under the running daemon, whose open files then
// have no name. The daemon must notice, and is then restarted.
func (s *site) swapFolder(h *host, rel string) {
	if !normal(s.refresh(h)) || !s.mayDamage(h) {
		return
	}
	s.makeRoom(h)
	synctest.Wait()
	files := readFolder(h.dir)
	must(os.RemoveAll(h.path(rel)))
	files.restore(h.dir, rel)
	if time.Sleep(30 * time.Second); normal(s.refresh(h)) {
		fail("unnoticed damage", "%s says Normal although %s was replaced", h.name, rel)
	}
	s.stop(h)
	s.model.restored([]*host{h})
	s.start(h)
}

// leaveCopy copies a file or folder, lets a client write, and restarts the daemon with the copy lying
// beside the original. Nothing is damaged, so nothing may be lost, and the copy must stay as it is.
func (s *site) leaveCopy(h *host, rel string, place int) {
	if readFile(h.path(rel)) == nil || !s.mayDamage(h) {
		return
	}
	s.makeRoom(h)
	synctest.Wait()
	spare, spareRel := folder{}, rel+".bak"
	for name, f := range readFolder(h.dir) {
		if f != nil && (name == rel || strings.HasPrefix(name, rel+"/")) {
			spare[spareRel+name[len(rel):]] = f
		}
	}
	s.write("write", "data", place)
	s.stop(h)
	spare.restore(h.dir, spareRel)
	s.start(h)
	time.Sleep(15 * time.Second)
	s.checkProduction()
	s.write("write", "data", place+1)
	for name, f := range spare {
		current := writable(s.refresh(h)) && strings.Contains(name, fmt.Sprint("/epoch-", h.group.GetEpoch()))
		if h.role == pki.RoleTarget && !current {
			continue // the copy of a former production may become a branch
		}
		if now := readFile(h.path(name)); now == nil || !maps.EqualFunc(now.data, f.data, bytes.Equal) {
			fail("changed copy", "%s has changed or deleted %s", h.name, name)
		}
	}
	must(os.RemoveAll(h.path(spareRel)))
}

// corruptProduction writes to a place twice, and puts the first version back into the files of
// production at the secondary, as a medium that drops a write does. The files are encrypted, so
// any other change would give a block that the model cannot name.
func (s *site) corruptProduction(name string, place int) {
	for _, h := range s.writers() {
		if h.role != pki.RoleTarget || !s.mayDamage(h) {
			continue
		}
		i := slices.IndexFunc(h.group.GetDisks(), func(d *adminv1.Disk) bool { return d.GetName() == name })
		if i < 0 {
			continue
		}
		d := h.group.Disks[i]
		path := overlayFile(h, d)
		off := int64(place) * placeSize % int64(d.GetSize())
		s.makeRoom(h)
		var versions [2][]byte
		for i := range versions {
			s.write("write", name, place)
			time.Sleep(time.Second) // until it is in the file
			versions[i] = readFile(path).blockAt(off)
		}
		if versions[0] == nil || versions[1] == nil {
			continue
		}
		must(writeAt(path, versions[0], off))
		s.logf("%s has lost the last write", path)
		s.model.tampered()
		s.model.corruptProduction = true
	}
}

// applyAndStop stops the source with every write in its images. A full disk may have kept some out.
func (s *site) applyAndStop(source *host) {
	s.makeRoom(source)
	s.stop(source)
	s.start(source)
	s.stop(source)
}

// restoreDataDir puts the source's backup of data_dir beside its present images. The old journal
// must not change them, even if they were copied without their extended attributes.
func (s *site) restoreDataDir(copied bool) {
	source := s.source()
	if source.backup == nil || !s.checkServed(source) {
		return
	}
	s.applyAndStop(source)
	before := s.readImages()
	for _, name := range s.disks {
		if image := readFile(imagePath(name)); copied && image != nil {
			image.xattrs = nil
			installImage(name, image)
		}
	}
	s.restore(sourceName, "data")
	s.start(source)
	time.Sleep(time.Second)
	if after := s.readImages(); s.refresh(source).GetState() != states.Replica && !after.matches(before, 0) {
		fail("lost write", "with an older data_dir, redoubtd changed the images from %v\nto %v", before, after)
	}
}

// loseJournal stops the source, deletes its journal, and lets it go on without. The images have
// every write, so none may be lost.
func (s *site) loseJournal() {
	source := s.source()
	if !s.checkServed(source) {
		return
	}
	s.applyAndStop(source)
	must(os.RemoveAll(source.path("data", "groups", group, "journal")))
	must(os.WriteFile(source.path("data", "groups", group, "without-journal"), nil, 0o600))
	s.model.rolledBack[sourceName] = true
}

// putBack undoes the damage to a host's files, as an operator does for a daemon that refuses to
// work without them. It reports whether there was any.
func (s *site) putBack(h *host) bool {
	if len(h.undo) == 0 {
		return false
	}
	s.logf("the damaged files of %s are put back", h.name)
	s.stop(h)
	for _, undo := range slices.Backward(h.undo) {
		must(undo())
	}
	h.undo = nil
	if s.model.restored([]*host{h}); h.role == pki.RoleSource {
		s.model.tampered()
	}
	s.start(h)
	return true
}

// clone starts a copy of the source at another address, with the same name and certificate.
func (s *site) clone() {
	if slices.ContainsFunc(s.hosts, func(h *host) bool { return h.name == cloneName }) {
		return
	}
	source := s.source()
	synctest.Wait()
	files := readFolder(source.dir)
	// The list of groups has the paths of the original's images, so the configuration takes its place.
	delete(files, "data/groups.list")
	var disks []string
	for _, d := range s.groupDisks {
		disks = append(disks, fmt.Sprintf("{name: %s, path: %s}", d.GetName(), filepath.Join(s.root, cloneName, "images", d.GetName())))
	}
	h := s.addHost(cloneName, pki.RoleSource, fmt.Sprintf("source: {targets: [%s], groups: [{name: %s, journal: {segment: 1MiB, max: 16MiB}, disks: [%s]}]}",
		founders, group, strings.Join(disks, ", ")))
	for _, part := range []string{"data", "images", "identity"} {
		files.restore(h.dir, part)
	}
	s.model.restored([]*host{h})
	s.start(h)
}

func (s *site) removeClone() {
	if h := s.host(cloneName); h != nil {
		s.stop(h)
		h.retired = true
		s.model.forgive()
	}
}
