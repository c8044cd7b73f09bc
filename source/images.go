package source

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// imageMark tells an image file, or a block device, from another one at the same path.
type imageMark struct {
	Inode  uint64 `json:"inode,omitempty"`  // of a file
	Born   int64  `json:"born,omitempty"`   // Unix nanoseconds; 0: the file system does not know
	Device string `json:"device,omitempty"` // the first of deviceNames
}

// leadsTo reports whether path, which has the mark now, is what was marked: a device
// may have got a better name since, such as a serial, and a file system may tell under a
// newer kernel when a file was made.
func (was imageMark) leadsTo(path string, now imageMark) bool {
	if was.Born == 0 || now.Born == 0 {
		was.Born = now.Born
	}
	return was == now || was.Device != "" && slices.Contains(deviceNames(path), was.Device)
}

const (
	// imagesKey is where the journal's state had the marks before group.json.
	imagesKey = "images"
	// newDiskFile, in the group's folder, is an operator's word that a device was
	// replaced on purpose, once.
	newDiskFile = "new-disk"
)

// markImage returns ok false for a device that nothing identifies.
func markImage(path string) (m imageMark, ok bool, err error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_TYPE|unix.STATX_BTIME, &st); err != nil {
		return m, false, &os.PathError{Op: "statx", Path: path, Err: err}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		if names := deviceNames(path); len(names) > 0 {
			m.Device = names[0]
		}
		return m, m.Device != "", nil
	}
	m.Inode = st.Ino
	if st.Mask&unix.STATX_BTIME != 0 {
		m.Born = st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
	}
	return m, true, nil
}

// checkDevices refuses a path that leads to another device than before, or to the image
// file of another disk of this host: names such as /dev/sdb go round at a reboot, files
// are moved, and the journal would be replayed onto other data. Nothing is changed.
func (o *opening) checkDevices() error {
	id, word := &o.id, filepath.Join(o.folder(), newDiskFile)
	if _, err := os.Stat(word); err == nil {
		return nil
	}
	for _, d := range withImages(o.cfg.Disks) {
		k, _ := id.disk(d.Name)
		old := id.Images[k.ID]
		m, _, err := markImage(d.Path)
		if err != nil {
			return err
		}
		if old == (imageMark{}) || old.leadsTo(d.Path, m) {
			continue
		}
		other := cmp.Or(id.markedAs(m), o.markedInOtherGroup(m))
		if m.Inode != 0 && other != "" {
			return &redoubt.Error{Op: "open disk", Object: d.Path, Err: fmt.Errorf("the path of disk %s now leads to the image of disk %s: %w", d.Name, other, redoubt.ErrState),
				Hint: "rename the image file back, or put its current path into the configuration. If disk " + d.Name + " really should use this other image, run " + touch(word)}
		}
		if old.Device == "" {
			continue // checkImages notes that the file is another one
		}
		what := cmp.Or(m.Device, "a device that cannot be identified")
		if other != "" {
			what += ", which is disk " + other
		}
		return &redoubt.Error{Op: "open disk", Object: d.Path, Err: fmt.Errorf("disk %s was the device %s, but its path now leads to %s: %w", d.Name, old.Device, what, redoubt.ErrState),
			Hint: "use a stable path in the configuration, such as one in /dev/disk/by-id, or in /dev/disk/by-path if the device has no ID. If the device was replaced or moved to another bus address on purpose, run " + touch(word)}
	}
	return nil
}

// markedAs returns the name of the disk whose image has the mark, if one has.
func (id *identity) markedAs(m imageMark) string {
	for _, d := range id.Disks {
		if old := id.Images[d.ID]; old == m && (m.Device != "" || m.Born != 0) {
			return d.Name
		}
	}
	return ""
}

// markedInOtherGroup returns GROUP/DISK of another group's disk whose image has the mark, if one has.
func (o *opening) markedInOtherGroup(m imageMark) string {
	for group, id := range o.host.storedGroups {
		if name := id.markedAs(m); name != "" {
			return string(group) + "/" + name
		}
	}
	return ""
}

// checkImages finds out whether the images are the files of last time. If one
// is not, it is not known what the disks hold, and the journal, which knows what
// was written, must not be taken for the whole difference to the secondary:
// Role.Replaced says so until the disks were compared or copied whole. A journal
// that is kept elsewhere and is older than the group's folder is not believed either.
func (o *opening) checkImages() error {
	made := !o.known // the group's folder, just now
	role, was := o.authority.Role(), o.authority.identity().Images
	older, moved, err := loadState[map[redoubt.DiskID]imageMark](o.core, imagesKey)
	if err != nil {
		return err
	}
	if was == nil {
		was = older
	}
	now, changed := map[redoubt.DiskID]imageMark{}, made
	if made && o.journal.Head().LSN > 0 {
		role.Replaced = true
		o.log.Error("the group's directory in data_dir was missing although its journal has writes, so redoubtd cannot tell whether the images are the right ones", "journal", o.journalDir())
	}
	for i, d := range o.cfg.Disks {
		if d.captured() {
			continue
		}
		id := o.disks[i].ID
		m, ok, err := markImage(d.Path)
		if err != nil {
			return &redoubt.Error{Op: "open disk", Object: d.Path, Err: err}
		}
		if ok {
			now[id] = m
		}
		old, known := was[id]
		changed = changed || known != ok || old != m
		if known && !old.leadsTo(d.Path, m) {
			role.Replaced, role.Swaps = true, role.Swaps+1
			o.log.Error("the disk's image was replaced by another file or device, so its content is unknown", "disk", d.Name, "path", d.Path,
				"hint", "if the new image is not a copy of the old one, stop redoubtd and fail over; redoubt verify shows which blocks differ from the secondary site")
		}
	}
	if !changed && !moved {
		return nil
	}
	if role.Replaced { // first: a crash in between finds it once more
		if err := o.authority.amend(role); err != nil {
			return err
		}
	}
	if err := o.authority.changeIdentity(func(id *identity) { id.Images = now }); err != nil {
		return err
	}
	return o.journal.PutState(imagesKey, nil)
}
