package recovery

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/journal"
)

// Serve exports a point's disks by their names until ctx ends. If scratch is empty, they are
// read-only. Otherwise, writes are kept in that directory and discarded at the end.
func Serve(ctx context.Context, r *archive.Reader, l net.Listener, scratch string, logger *slog.Logger, ready func() error) (err error) {
	dir, err := os.MkdirTemp(scratch, "redoubt-archive-")
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, os.RemoveAll(dir)) }()
	options := journal.Options{Logger: logger, Create: true, Start: redoubt.Position{Epoch: 1}, SegmentSize: 16 << 20, MaxBytes: 256 << 20}
	if scratch == "" { // the server needs a journal even so
		options.SegmentSize = 1 << 20
	}
	j, err := journal.Open(filepath.Join(dir, "journal"), options)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, j.Close()) }()
	var members []blockdev.Member
	for _, d := range r.Disks() {
		members = append(members, blockdev.Member{Disk: d, Backing: &overlay{base: r, disk: d, path: filepath.Join(dir, d.Name+".writes")}})
	}
	group, err := blockdev.OpenGroup(j, members, blockdev.GroupOptions{Logger: logger, MemoryLimit: 64 << 20, FullWait: time.Minute})
	if err != nil {
		return err
	}
	defer func() { _ = group.Close() }() // the writes are discarded
	server := blockdev.NewServer(blockdev.ServerOptions{Logger: logger})
	defer func() { _ = server.Close() }() // likewise
	for _, d := range r.Disks() {
		volume, _ := group.Volume(d.Name)
		if err := server.Add(blockdev.Export{Name: d.Name, Volume: volume, ReadOnly: scratch == ""}); err != nil {
			return err
		}
	}
	if err := ready(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })() // this makes Serve return
	return server.Serve(l)
}
