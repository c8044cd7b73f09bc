package dbquery

import (
	"cmp"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// HelperArgument is the argument of redoubtd when it runs as the helper.
const HelperArgument = "query-helper"

const (
	// protocol changes with the messages. After an upgrade, systemd starts the new helper for the old daemon.
	protocol = 1
	tempDir  = "/var/tmp"
)

type request struct {
	Protocol int
	Query    Query
	Version  string // of the data directory; empty if it is not known
}

// A piece with a Path creates a file or a directory. One with Data writes to the latest file.
type piece struct {
	Path      string
	Directory bool
	Size, Off int64
	Data      []byte
}

type reply struct {
	Result
	Error, Hint string
}

// ServeHelper answers the request of the daemon at the other end of conn.
func ServeHelper(conn io.ReadWriter) error {
	out := json.NewEncoder(conn)
	result, err := serve(conn, func() error { return out.Encode(reply{}) })
	r := reply{Result: result}
	if e := new(redoubt.Error); errors.As(err, &e) {
		r.Error, r.Hint = e.Err.Error(), e.Hint
	} else if err != nil {
		r.Error = err.Error()
	}
	if err := out.Encode(r); !errors.Is(err, unix.EPIPE) { // The daemon may have given up.
		return err
	}
	return nil
}

func serve(conn io.Reader, ready func() error) (_ Result, err error) {
	if err := confine(); err != nil {
		return Result{}, fmt.Errorf("cannot isolate the database: %w", err)
	}
	var r request
	in := gob.NewDecoder(conn)
	if err := in.Decode(&r); err != nil || r.Protocol != protocol {
		return Result{}, failed("run `systemctl reload redoubtd` on this node", "the helper and the daemon are of different versions")
	}
	if err := r.Query.Validate(); err != nil {
		return Result{}, err
	}
	dir, err := os.MkdirTemp(tempDir, "redoubt-query-")
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	j, e := &job{ctx: ctx, Query: r.Query, version: r.Version, dir: dir}, engines[r.Query.Engine]
	if j.program, err = e.find(j); err != nil {
		return Result{}, err
	}
	if err := errors.Join(limitSpace(ctx, dir, cancel), ready()); err != nil {
		return Result{}, err
	}
	if err := receiveFiles(ctx, in, j.path(dataDir)); err != nil {
		return Result{}, err
	}
	go func() { cancel(in.Decode(new(piece))) }() // The daemon sends nothing more, so this returns when it hangs up.
	return e.run(j), context.Cause(ctx)
}

// limitSpace cancels the job when half of the free space is gone, because the node's own data may be
// on the same file system.
func limitSpace(ctx context.Context, dir string, cancel context.CancelCauseFunc) error {
	var before unix.Statfs_t
	if err := unix.Statfs(dir, &before); err != nil {
		return err
	}
	go func() {
		for now := before; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			if unix.Statfs(dir, &now) == nil && now.Bavail < before.Bavail/2 {
				cancel(failed("make room there, or use a check script, which needs no copy",
					"the copy of the database needs more than half of the %d MiB that are free in %s on this node", before.Bavail*uint64(before.Bsize)>>20, tempDir))
			}
		}
	}()
	return nil
}

func receiveFiles(ctx context.Context, in *gob.Decoder, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	var f *os.File
	defer func() { _ = f.Close() }() // The copy need not be durable.
	for p := (piece{}); ; {
		p = piece{Data: p.Data[:0]}
		err := cmp.Or(in.Decode(&p), context.Cause(ctx))
		switch {
		case err != nil:
		case len(p.Data) > 0:
			_, err = f.WriteAt(p.Data, p.Off)
		case p.Path == "":
			return nil
		case !filepath.IsLocal(p.Path):
			err = fmt.Errorf("invalid path %q", p.Path)
		case p.Directory:
			err = os.Mkdir(filepath.Join(dir, p.Path), 0o700)
		default:
			_ = f.Close()
			if f, err = os.Create(filepath.Join(dir, p.Path)); err == nil {
				err = f.Truncate(p.Size)
			}
		}
		if err != nil {
			return err
		}
	}
}
