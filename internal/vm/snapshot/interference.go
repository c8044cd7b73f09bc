package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

var sightingsFormat = jsonfile.Format{Name: "redoubt-sightings", Version: 1}

const replacedAdvice = ", so its next start may lack the later writes; before you stop the VM, move the image back or save the disk with virsh blockcopy"

// openImage is a local file or device that holds data of a running domain.
type openImage struct {
	path string
	role imageRole
	disk string // empty for a copyImage
}

type imageRole int

const (
	backingImage imageRole = iota
	topImage
	copyImage // the destination of a block copy, which QEMU need not lock until the domain switches to it
)

// images returns the files of the domain's disks. A key lasts for as long as QEMU keeps the file open.
func (d *domain) images() map[string]openImage {
	images := map[string]openImage{}
	addLayer := func(disk string, index uint, role imageRole, more ...string) {
		for _, path := range append(d.nodes.files(index), more...) {
			images[fmt.Sprintf("%d %d %d %s", d.run, d.pid, index, path)] = openImage{path, role, disk}
		}
	}
	for index, paths := range d.copies { // first, because the destination of a block commit is a backing image
		addLayer("", index, copyImage, paths...)
	}
	for name, k := range d.disks {
		addLayer(name, k.Source.Index, topImage)
		for below := k.BackingStore; below != nil; below = below.BackingStore {
			addLayer(name, below.Index, backingImage)
		}
	}
	return images
}

// findCopies reads the destinations' headers, because d.nodes lacks them. A file stays listed until
// its job ends, even if the header can no longer be read.
func (m *Machine) findCopies(ctx context.Context, d *domain) {
	d.copies = map[uint][]string{}
	host := storage.NewHost(m.o.Libvirt, m.o.RunDir) // a cut may be using m.storage
	for _, k := range d.disks {
		to := k.Mirror
		if to == nil || to.Source == nil || to.Format == nil {
			continue
		}
		if to.Ready == "abort" { // QEMU and libvirt are closing it
			continue
		}
		// The administrator may fill the backing files until the pivot.
		paths := host.TopFiles(ctx, libvirtxml.DomainDisk{Source: to.Source, Driver: &libvirtxml.DomainDiskDriver{Type: to.Format.Type}})
		if d.run == m.watched.run {
			paths = append(paths, m.watched.copies[to.Source.Index]...)
		}
		slices.Sort(paths)
		d.copies[to.Source.Index] = slices.Compact(paths)
	}
}

// inspectOrRecall is inspect, but while libvirt does not answer or the nodes cannot be listed, it returns the last
// domain whose images were checked, for as long as that QEMU runs.
func (m *Machine) inspectOrRecall(ctx context.Context, disks []string) (*domain, error) {
	d, err := m.inspect(ctx, disks)
	if err == nil {
		m.findCopies(ctx, d)
		return d, nil
	}
	if err = asBusy(err); errors.Is(err, capture.ErrBusy) && !errors.Is(err, errPulling) {
		return d, err
	}
	if last := m.watched; last.pid != 0 && libvirt.ProcessID(last.name, m.o.UUID.String()) == last.pid {
		if m.o.Libvirt.DropStuckBackup(last.name) {
			m.o.Logger.Warn("libvirt crashed while a backup began; removed the unfinished job from its status file")
		}
		return &last, nil
	}
	return nil, err
}

// Interference implements capture.Watcher.
func (m *Machine) Interference(ctx context.Context, disks []string) (found capture.Interference, err error) {
	d, err := m.inspectOrRecall(ctx, disks)
	m.noteActivity(d)
	if err != nil {
		return found, err
	}
	if m.sightings == nil {
		err := sightingsFormat.Read(vfs.OS, m.sightingsPath(), &m.sightings)
		found.Possible = err != nil && !errors.Is(err, fs.ErrNotExist)
	}
	found.Certain, err = m.divertedDisk(ctx, d)
	if err = asBusy(err); d.activity == libvirt.Inactive {
		if err := m.allowReverts(ctx, d); err != nil {
			m.o.Logger.Debug("cannot remove the bitmaps that prevent a revert", "err", err)
		}
	}
	images, watched, seen := d.images(), m.watched.images(), map[string]storage.Sighting{}
	for key, image := range images {
		before, known := m.sightings[key]
		now, unwatched := m.storage.Observe(ctx, image.path)
		if err = errors.Join(err, unwatched); unwatched != nil && now.File == "" {
			now = before
		}
		if !known {
			before = now
		}
		if before.File == "" {
			continue // systemd hides /tmp from the daemon
		}
		what := now.Interference(before, d.pid)
		if image.role == copyImage { // no verification can read it
			what = now.Intrusion(before, d.pid)
		}
		if what != "" {
			found.Certain = "image " + image.path + " " + what + " while the VM ran"
		}
		isNew := image.role != copyImage && (!known || watched[key].role == copyImage)
		if now.File != before.File {
			if now = before; image.role != copyImage {
				found.Certain += replacedAdvice
			}
		} else if isNew && storage.Unopened(image.path) && m.holdsLocks(ctx) {
			found.Certain = "image " + image.path + " is not the file that the running VM has open" + replacedAdvice
		}
		// libvirt opens a backing file for writing whenever it starts any VM on it.
		topClosed := image.role == topImage && now.ClosedSince(before)
		closed := topClosed && watched[key].role == topImage
		reopened := now.ClosedBy(d.pid, before) // as for an overlay that came and went between two checks
		if closed && !reopened && now.DiscardedSince(before) {
			found.Certain = cmp.Or(found.Certain, "blocks of image "+image.path+" were discarded while another program had it open for writing")
		}
		backingModified := image.role == backingImage && now.ModifiedAnonymously(before)
		modified := backingModified && watched[key] == image
		touched := closed || modified
		if unexplained := touched && !reopened; unexplained && maps.Equal(images, watched) && !m.isCommitting(ctx) {
			found.Doubted = append(found.Doubted, image.disk)
		}
		if m.watched.disks == nil { // the last check was before a restart, when the image may have had another role
			touched = topClosed || backingModified
		}
		seen[key], found.Possible = now, found.Possible || touched || now.ChangedUnwatched(before)
	}
	found.Certain = cmp.Or(found.Certain, m.writeToMergedImage(d))
	if found.Certain != "" || found.Possible { // other programs may have a file once QEMU has closed it
		if after, err := m.inspectOrRecall(ctx, disks); err != nil || !maps.Equal(images, after.images()) {
			return capture.Interference{}, errDisksChanged
		}
	}
	if !maps.EqualFunc(seen, m.sightings, storage.Sighting.SavesAs) {
		err = errors.Join(err, os.MkdirAll(filepath.Dir(m.sightingsPath()), 0o700), sightingsFormat.Write(vfs.OS, m.sightingsPath(), seen))
	}
	m.sightings, m.watched = seen, *d
	return found, err
}

// writeToMergedImage describes a write to an image that has left a disk's chain since the last check, or
// returns "". A block job may have copied the damage. The kernel does not tell which came first.
func (m *Machine) writeToMergedImage(d *domain) string {
	if d.pid != m.watched.pid {
		return ""
	}
	last, remaining := m.watched, d.images()
	last.copies, last.disks = nil, maps.Clone(last.disks)
	maps.DeleteFunc(last.disks, func(name string, _ libvirtxml.DomainDisk) bool { return d.disks[name].Source == nil })
	for key, image := range last.images() {
		if _, ok := remaining[key]; ok {
			continue
		}
		if what := m.sightings[key].LaterWrite(d.pid); what != "" {
			return "image " + image.path + " " + what + " at about the time when the running VM stopped using it"
		}
	}
	return ""
}

// holdsLocks reports whether QEMU is known to lock its images. It need not while it is paused after a migration.
func (m *Machine) holdsLocks(ctx context.Context) bool {
	var answer struct{ Status string }
	err := m.o.Libvirt.Session(ctx, "inspect VM", m.o.UUID, func(s *libvirt.Session) error { return s.QMP("query-status", nil, &answer) })
	return err == nil && (answer.Status == "running" || answer.Status == "prelaunch")
}

// isCommitting reports whether QEMU is known to be writing to a backing image.
func (m *Machine) isCommitting(ctx context.Context) (committing bool) {
	err := m.o.Libvirt.Session(ctx, "inspect VM", m.o.UUID, func(s *libvirt.Session) (err error) {
		committing, err = hasJob(s, "commit")
		return err
	})
	return err == nil && committing
}

// sightingsPath is in the run directory, which like QEMU outlasts the daemon but not a reboot.
func (m *Machine) sightingsPath() string {
	return filepath.Join(m.o.RunDir, "sightings", m.o.UUID.String())
}
