package storage

import (
	"context"
	"slices"
)

// watchedFile is a local file or device that holds data of a disk that is open for writing.
type watchedFile struct {
	path   string
	writer int // the process ID of qemu-nbd, or NoWriter for a backing file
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
		f.opened, _ = Observe(path)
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
	now, _ := Observe(f.path) // a file that can no longer be reached counts as deleted
	return now.Intrusion(f.opened, f.writer)
}
