package storage

import (
	"context"
	"slices"
	"syscall"
)

// watchedFile is a local file or device that holds data of a disk that is open for writing.
type watchedFile struct {
	path   string
	writer int // the process ID of qemu-nbd, or NoWriter for a backing file
	user   *syscall.Credential
	opened Sighting
}

// watchFiles observes the files of a disk that the process writer has just opened. Files that cannot
// be listed or watched must not prevent a failback, whose proof reads them anyway.
func (h *Host) watchFiles(ctx context.Context, top *layer, writer int) (files []watchedFile) {
	paths := h.localFiles(ctx, top)
	written := append(h.headers[top.path].Paths(), top.path)
	for _, path := range paths {
		f := watchedFile{path: path, writer: NoWriter}
		if slices.Contains(written, path) {
			f.writer = writer
		}
		f.user, _ = h.try(ctx, func() (err error) { f.opened, err = Observe(path); return err })
		files = append(files, f)
	}
	return files
}

// Interference implements capture.WatchedDisk.
func (d *Disk) Interference() string {
	for _, f := range d.files {
		if what := f.interference(); what != "" {
			return "image " + f.path + " " + what
		}
	}
	return ""
}

func (f watchedFile) interference() string {
	var now Sighting // a file that can no longer be reached counts as deleted
	_ = as(f.user, func() (err error) { now, err = Observe(f.path); return err })
	return now.Intrusion(f.opened, f.writer)
}
