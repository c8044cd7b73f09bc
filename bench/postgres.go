package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// postgres is a PostgreSQL server with default settings on a file system of its own.
type postgres struct {
	bin     string // directory of the programs
	user    syscall.Credential
	dir     string // holds the socket, the log and the mount point
	unmount func() error
	running bool
}

// newPostgres finds the programs and their user. The server refuses to run as root.
func newPostgres() (*postgres, error) {
	programs, err := filepath.Glob("/usr/lib/postgresql/*/bin/pgbench")
	if err != nil || len(programs) == 0 {
		return nil, errors.New("pgbench is not installed (scripts/deps.sh installs it)")
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return nil, err
	}
	uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	// The user postgres may have no access to -dir, so this is in the temporary directory.
	dir, err := os.MkdirTemp("", "pg")
	if err != nil {
		return nil, err
	}
	return &postgres{bin: filepath.Dir(programs[len(programs)-1]), user: syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, dir: dir},
		os.Chown(dir, int(uid), int(gid))
}

func (d *postgres) mountPoint() string { return filepath.Join(d.dir, "fs") }

// run runs one of PostgreSQL's programs and returns its output.
func (d *postgres) run(ctx context.Context, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*rig.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(d.bin, program), args...)
	cmd.Dir = d.dir
	cmd.Env = []string{"PGDATA=" + filepath.Join(d.mountPoint(), "data"), "PGHOST=" + d.dir, "PGDATABASE=postgres", "LC_ALL=C"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &d.user}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return string(out), nil
}

// mountImage mounts an image through a plain loop device, with the options of site.MountNBD.
func (d *postgres) mountImage(ctx context.Context, image string) error {
	if err := os.MkdirAll(d.mountPoint(), 0o700); err != nil {
		return err
	}
	if err := command(ctx, ".", "mount", "-t", "ext4", "-o", "loop,errors=remount-ro,discard", image, d.mountPoint()); err != nil {
		return err
	}
	d.unmount = func() error { return command(context.Background(), ".", "umount", d.mountPoint()) }
	return nil
}

// startOnNBD mounts an export through nbdfuse and a loop device, and starts the server.
func (d *postgres) startOnNBD(ctx context.Context, socket, export string) error {
	m, err := site.MountNBD(ctx, d.dir, socket, export)
	if err != nil {
		return err
	}
	d.unmount = m.Close
	return d.start(ctx)
}

func (d *postgres) start(ctx context.Context) error {
	d.running = true
	_, err := d.run(ctx, "pg_ctl", "start", "--wait", "--log", "log", "-o", "-c listen_addresses= -k "+d.dir)
	return err
}

// stop shuts the server down and unmounts its file system.
func (d *postgres) stop() (err error) {
	if d.running {
		_, err = d.run(context.Background(), "pg_ctl", "stop", "--wait", "--mode", "fast")
	}
	if d.unmount != nil {
		err = errors.Join(err, d.unmount())
	}
	d.running, d.unmount = false, nil
	return err
}

func (d *postgres) close() error { return errors.Join(d.stop(), os.RemoveAll(d.dir)) }

// create makes a sparse image with a file system that holds pgbench's tables.
func (d *postgres) create(ctx context.Context, image string, scale int) error {
	const imageSize = 4 << 30 // leaves room for the write-ahead log
	if err := rig.SparseImage(image, imageSize+int64(scale)<<24); err != nil {
		return err
	}
	options := fmt.Sprintf("lazy_itable_init=0,lazy_journal_init=0,root_owner=%d:%d", d.user.Uid, d.user.Gid)
	if err := command(ctx, ".", "mke2fs", "-q", "-t", "ext4", "-E", options, image); err != nil {
		return err
	}
	if err := d.mountImage(ctx, image); err != nil {
		return err
	}
	if _, err := d.run(ctx, "initdb", "--no-sync", "--auth", "peer"); err != nil {
		return err
	}
	if err := d.start(ctx); err != nil {
		return err
	}
	if _, err := d.run(ctx, "pgbench", "--initialize", "--quiet", "--scale", strconv.Itoa(scale)); err != nil {
		return err
	}
	return d.stop()
}
