package snapshot

import (
	"fmt"

	"github.com/redoubt-dr/redoubt/internal/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// watchImages compares the top images of a running domain with how the last call saw them.
func (m *Machine) watchImages(d *domain, since string) {
	seen := map[string]storage.Sighting{}
	for _, k := range d.disks {
		top, file := d.nodes.top(k), d.nodes.named(fmt.Sprintf("libvirt-%d-storage", k.Source.Index))
		if file == nil || file.Driver != "file" && file.Driver != "host_device" {
			continue
		}
		now, err := storage.Observe(file.File)
		if err != nil {
			m.found.Unwatched = err
			continue
		}
		seen[file.File] = now
		before, known := m.images[file.File]
		// Without the bitmap, QEMU may have reopened the image, and the disk is compared anyway.
		if bitmap, _ := top.tracking(since); !known || bitmap == nil {
			continue
		}
		if now.File != before.File && before.Locked && !now.Locked {
			m.found.Replaced = file.File
		} else if now.Closes != before.Closes {
			m.found.Written = true
		}
	}
	m.images = seen
}

// Interference implements capture.Watcher.
func (m *Machine) Interference() (found capture.Interference) {
	found, m.found = m.found, capture.Interference{}
	return found
}
