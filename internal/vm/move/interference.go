package move

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// The copy of a running machine's disk cannot be compared, because QEMU lets nobody read a mirror.
// Both sides are therefore watched until the switch. For a machine that is off, that covers the
// time from the start of the comparison.

const (
	// daemonNotices is how long the daemon may take to notice a write to one of its images.
	daemonNotices = 6 * time.Second
	startAgain    = "cancel the move, and start it again"
)

// watchFiles starts to watch the new images, and the old ones unless the daemon serves them.
func (m *mover) watchFiles(d *libvirt.Domain, todo []disk) {
	m.sightings = map[string]storage.Sighting{}
	for _, k := range todo {
		paths := []string{k.Image.Path}
		if m.Plan.Direction == protect {
			paths = append(paths, k.Original)
			for _, layer := range libvirt.Layers(*attached(d.Live, k.Target)) {
				paths = append(paths, localPath(layer))
			}
		}
		for _, path := range paths {
			seen, err := storage.Observe(path)
			if err != nil {
				m.report.Warn(fmt.Sprintf("writes by other programs during the copy may go unnoticed: %v", err))
			}
			if seen.File != "" {
				m.sightings[path] = seen
			}
		}
	}
}

// checkUndisturbed fails if another program has changed either side of a copy.
func (m *mover) checkUndisturbed(ctx context.Context, d *libvirt.Domain, todo []disk) error {
	for _, k := range todo {
		st, err := os.Stat(k.Image.Path)
		if err != nil || st.Mode().IsRegular() && k.Image.Format == "" && uint64(st.Size()) < k.Image.Size {
			return refusal(startAgain, "image %s was deleted or truncated during the copy", k.Image.Path)
		}
	}
	qemu := storage.NoWriter
	if d.State != libvirt.Off {
		qemu = libvirt.ProcessID(m.name, d.Config.UUID)
	}
	var wait time.Duration
	for path, before := range m.sightings {
		now, err := storage.Observe(path)
		if err != nil && now.File == "" {
			return err
		}
		writer := qemu
		if m.Plan.Direction == protect && slices.ContainsFunc(todo, func(k disk) bool { return k.Image.Path == path }) {
			if writer = 0; now.ClosedSince(before) { // only the daemon can tell, because it may have restarted
				wait = daemonNotices
			}
		}
		if what := now.Interference(before, writer); what != "" {
			return refusal("stop other programs from using it; then "+startAgain, "image %s %s during the copy", path, what)
		}
	}
	if m.Plan.Direction == release || m.switched(d) {
		return nil
	}
	return m.checkServedImages(ctx, todo, wait)
}

// checkServedImages fails if the daemon has noticed a change to a new image. Its first copy to the
// secondary site would take that image as it is.
func (m *mover) checkServedImages(ctx context.Context, todo []disk, wait time.Duration) error {
	if err := uptime.Sleep(ctx, wait); err != nil {
		return err
	}
	g, err := m.production(ctx, m.Plan.Group)
	for _, k := range todo {
		if suspicion := g.GetVerify().GetSuspicion(); strings.Contains(suspicion, k.Image.Path+" ") {
			return refusal(startAgain, "during the copy, %s", suspicion)
		}
	}
	return err
}
