package move

import (
	"context"
	"fmt"
	"slices"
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
func (c *copier) watchFiles(ctx context.Context) {
	c.watched = map[string]watchedFile{}
	host := storage.NewHost(c.virt, "")
	for _, k := range c.todo {
		written, all := []string{k.Image.Path}, []string(nil)
		if c.Plan.Direction == protect {
			original := libvirt.DiskAt(c.domain.Live, k.Target)
			written = append(host.TopFiles(ctx, original), k.Image.Path, k.Original, localPath(original.Source))
			all = host.Files(ctx, original)
			for _, layer := range libvirt.Layers(original) { // Files lists none if a layer is on an NBD server
				all = append(all, localPath(layer))
			}
		}
		for _, path := range slices.Concat(written, all) {
			seen, err := storage.Observe(path)
			if err != nil {
				c.report.Warn(fmt.Sprintf("writes by other programs during the copy may go unnoticed: %v", err))
			}
			if seen.File != "" {
				c.watched[path] = watchedFile{seen, !slices.Contains(written, path)}
			}
		}
	}
}

// checkUndisturbed fails if another program has changed either side of a copy.
func (c *copier) checkUndisturbed(ctx context.Context) error {
	for _, k := range c.todo {
		if !k.Image.isWhole() {
			return refusal(startAgain, "image %s was deleted or truncated during the copy", k.Image.Path)
		}
	}
	qemu := storage.NoWriter
	if c.domain.State != libvirt.Off {
		qemu = libvirt.ProcessID(c.name, c.domain.Config.UUID)
	}
	var wait time.Duration
	for path, file := range c.watched {
		now, err := storage.Observe(path)
		if err != nil && now.File == "" {
			return err
		}
		var what string
		switch {
		case c.Plan.Direction == protect && slices.ContainsFunc(c.todo, func(k disk) bool { return k.Image.Path == path }):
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
	if c.Plan.Direction == release || c.switched(c.domain) {
		return nil
	}
	return c.checkServedImages(ctx, wait)
}

// checkServedImages fails if the daemon has noticed a change to a new image. Its first copy to the
// secondary site would take that image as it is.
func (c *copier) checkServedImages(ctx context.Context, wait time.Duration) error {
	if err := uptime.Sleep(ctx, wait); err != nil {
		return err
	}
	g, err := c.production(ctx, c.Plan.Group)
	if st := g.GetVerify(); slices.ContainsFunc(c.todo, func(k disk) bool { return slices.Contains(st.GetSuspectedDisks(), k.Export) }) {
		return refusal(startAgain, "during the copy, %s", st.Suspicion)
	}
	return err
}
