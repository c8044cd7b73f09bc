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

// watchedFile is one side of a copy, or part of it.
type watchedFile struct {
	before    storage.Sighting
	isBacking bool
}

// watchFiles starts to watch the new images, and the old ones unless the daemon serves them.
func (m *mover) watchFiles(ctx context.Context, d *libvirt.Domain, todo []disk) {
	m.watched = map[string]watchedFile{}
	host := storage.NewHost(m.virt, "")
	for _, k := range todo {
		written, all := []string{k.Image.Path}, []string(nil)
		if m.Plan.Direction == protect {
			original := *attached(d.Live, k.Target)
			written = append(host.TopFiles(ctx, original), k.Image.Path, k.Original, localPath(original.Source))
			all = host.Files(ctx, original)
			for _, layer := range libvirt.Layers(original) { // Files lists none if a layer is on an NBD server
				all = append(all, localPath(layer))
			}
		}
		for _, path := range slices.Concat(written, all) {
			seen, err := storage.Observe(path)
			if err != nil {
				m.report.Warn(fmt.Sprintf("writes by other programs during the copy may go unnoticed: %v", err))
			}
			if seen.File != "" {
				m.watched[path] = watchedFile{seen, !slices.Contains(written, path)}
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
	for path, file := range m.watched {
		now, err := storage.Observe(path)
		if err != nil && now.File == "" {
			return err
		}
		var what string
		switch {
		case m.Plan.Direction == protect && slices.ContainsFunc(todo, func(k disk) bool { return k.Image.Path == path }):
			if what = now.Interference(file.before, 0); now.ClosedSince(file.before) { // only the daemon can tell, because it may have restarted
				wait = daemonNotices
			}
		case file.isBacking:
			what = now.Intrusion(file.before, storage.NoWriter)
		default:
			what = now.Intrusion(file.before, qemu)
		}
		if what != "" {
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
