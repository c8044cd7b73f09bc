// Package clientcache makes the clients of served disks write out what they have cached, before a
// planned failover or a failback takes the disks away.
//
// File systems are frozen as well as synced, because a file that is closed between the sync and the
// end of the writes would be lost. They stay frozen until the result of the move is known, so that
// they see no failed write if it is cancelled. What cannot be flushed does not stop the move: it is
// described to the caller, which tells the operator.
//
// Child processes make the system calls, because the daemon could not exit while one of its threads
// waits for a disk that it serves.
package clientcache

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

const (
	stepLimit = time.Minute     // for one sync or freeze
	holdLimit = 5 * time.Minute // after which a file system is thawed in any case
)

// A Flusher flushes the clients on this computer. Its methods may be called concurrently.
type Flusher struct {
	dir string
	log *slog.Logger

	open   context.Context // ends with Close
	close  context.CancelFunc
	frozen sync.WaitGroup
}

// Open returns a Flusher that notes in dir what it has frozen, and thaws what an earlier one has left there.
func Open(dir string, log *slog.Logger) *Flusher {
	f := &Flusher{dir: dir, log: log}
	f.open, f.close = context.WithCancel(context.Background())
	f.thawLeftovers()
	return f
}

// Close thaws what is frozen. Call it while the disks are still served.
func (f *Flusher) Close() {
	f.close()
	f.frozen.Wait()
}

// Sync writes out the file systems and block devices of users without freezing them.
func Sync(ctx context.Context, users []blockdev.Users) error {
	var errs []error
	for _, d := range devicesOf(users) {
		if dir, _ := openFileSystem(d); dir != nil {
			errs = append(errs, runSync(ctx, "-f", dir.Name()), dir.Close())
		} else if d.MountedPart() == d.Node() { // It is mounted only in another namespace.
			errs = append(errs, runSync(ctx))
		} else if unix.Access(d.Node(), unix.R_OK) == nil {
			errs = append(errs, runSync(ctx, d.Node()))
		}
	}
	return errors.Join(errs...)
}

// Flush syncs and freezes the file systems of users, and describes the clients that may still have
// data in a cache. frozen lists the mount points that the caller has frozen itself. It must call thaw.
func (f *Flusher) Flush(ctx context.Context, users []blockdev.Users, frozen ...string) (thaw func(), unflushed []string) {
	for _, u := range users {
		unflushed = append(unflushed, u.Unflushable...)
	}
	if err := Sync(ctx, users); err != nil {
		unflushed = append(unflushed, "a file system or block device that could not be synced ("+err.Error()+")")
	}
	var thaws []func()
	for _, d := range devicesOf(users) {
		if slices.ContainsFunc(sysfs.MountsOf(d), func(m sysfs.Mount) bool { return slices.Contains(frozen, m.Point) }) {
			continue
		}
		dir, mounted := openFileSystem(d)
		if dir == nil && (mounted || d.MountedPart() == d.Node()) {
			unflushed = append(unflushed, "the file system on "+d.Node()+", which was synced but not frozen, because redoubtd cannot reach its mount point")
		}
		if dir == nil {
			continue
		}
		if thaw, err := f.freeze(ctx, dir); err != nil {
			unflushed = append(unflushed, fmt.Sprintf("the file system at %s, which was synced but not frozen (%v)", dir.Name(), err))
		} else {
			thaws = append(thaws, thaw)
		}
		_ = dir.Close()
	}
	return func() {
		for _, thaw := range slices.Backward(thaws) {
			thaw()
		}
	}, slices.Compact(slices.Sorted(slices.Values(unflushed)))
}

// devicesOf returns the block devices of users, each before those that it writes to.
func devicesOf(users []blockdev.Users) (devices []sysfs.Device) {
	for _, u := range users {
		for _, node := range u.BlockDevices {
			for _, d := range sysfs.Match(filepath.Base(node)) {
				devices = append(append(devices, d), d.Above()...)
			}
		}
	}
	slices.Reverse(devices)
	seen := map[sysfs.Device]bool{}
	return slices.DeleteFunc(devices, func(d sysfs.Device) bool {
		defer func() { seen[d] = true }()
		return seen[d]
	})
}

// openFileSystem opens a mount point of d. It returns nil if there is none, or other mounts hide them all.
func openFileSystem(d sysfs.Device) (dir *os.File, mounted bool) {
	mounts := sysfs.MountsOf(d)
	for _, m := range mounts {
		dir, err := os.OpenFile(m.Point, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
		if err != nil {
			continue
		}
		info, _ := os.ReadFile("/proc/self/fdinfo/" + strconv.Itoa(int(dir.Fd())))
		if strings.Contains(string(info), "mnt_id:\t"+m.ID+"\n") {
			return dir, true
		}
		_ = dir.Close()
	}
	return nil, len(mounts) > 0
}

// runSync runs sync(1).
func runSync(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		out, err := exec.CommandContext(ctx, "sync", args...).CombinedOutput()
		if err != nil && len(out) > 0 {
			err = errors.New(strings.TrimSpace(string(out)))
		}
		ended <- err
	}()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done(): // A process that waits for a disk cannot be killed.
		return fmt.Errorf("sync %s: %w", strings.Join(args, " "), ctx.Err())
	}
}
