package spool

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Report is what Check has found.
type Report struct {
	Files  int      `json:"files"`
	Deltas int      `json:"deltas"`
	Bytes  int64    `json:"bytes"`
	Damage []string `json:"damage"`
}

// Check reads all of the spool in dir, and writes a line for each file and record to dump. It
// changes nothing.
func (r *Report) Check(fsys vfs.FS, dir string, dump io.Writer) error {
	numbers, err := files.List(fsys, dir)
	if err != nil {
		return &redoubt.Error{Op: "read spool", Object: dir, Err: err}
	}
	var before uint64
	for i, n := range numbers {
		path := files.Name(dir, n)
		run, err := r.checkFile(fsys, path, dump)
		switch {
		case errors.Is(err, redoubt.ErrCorrupt):
			r.Damage = append(r.Damage, path+": "+err.Error())
		case err != nil:
			return &redoubt.Error{Op: "read", Object: path, Err: err}
		case i > 0 && run == before && numbers[i-1]+1 != n:
			r.Damage = append(r.Damage, files.Name(dir, n-1)+": missing")
		}
		before = run
	}
	return nil
}

func (r *Report) checkFile(fsys vfs.FS, path string, dump io.Writer) (_ uint64, err error) {
	in, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	mark, damage := readMark(in)
	size, err := in.Size()
	if err != nil {
		return 0, err
	}
	r.Files, r.Bytes = r.Files+1, r.Bytes+size
	run, start, err := readRun(in, size)
	if err != nil {
		return 0, err
	}
	fmt.Fprintf(dump, "%s: replication stream %d, durable up to LSN %d\n", path, run.Number, mark.last)
	end, err := walk(in, start, size, func(d Record) bool {
		r.Deltas++
		fmt.Fprintf(dump, "  %d-%d  %s  %d bytes\n", d.First, d.Last, time.Unix(0, d.LastTime).UTC().Format(time.RFC3339Nano), len(d.Delta))
		return true
	})
	switch {
	case end.off >= mark.off:
		return run.Number, damage
	case err == nil:
		return run.Number, cutShort(mark, size)
	}
	return run.Number, fmt.Errorf("the spool file is damaged after LSN %d, at byte %d: %w", end.last, end.off, err)
}
