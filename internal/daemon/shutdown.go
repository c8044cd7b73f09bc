package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// An orderly shutdown writes to the disks, so it never ends if one of them hangs. The daemon
// therefore abandons a shutdown at one of the limits below. That is as safe as kill -9.
const (
	// fatalLimit is how long a shutdown may continue after a fatal error.
	fatalLimit = 30 * time.Second
	// stallLimit is how long a thread may wait for storage without waking up. A slow disk wakes the
	// thread whenever a request completes, even within one long fsync.
	stallLimit = 30 * time.Second
	// stopLimit ends hangs that the kernel does not show. It is twice the unit's TimeoutStopSec.
	stopLimit = 10 * time.Minute
)

// A shutdown follows the end of a daemon. It never touches storage itself, or waits for the log.
type shutdown struct {
	begun  context.Context // done when the daemon starts to stop or reload, for any reason
	begin  context.CancelFunc
	failed context.Context // done after a fatal error, which is its cause
	fail   context.CancelCauseFunc
}

func newShutdown(end context.Context) (s shutdown) {
	s.begun, s.begin = context.WithCancel(end)
	failed, fail := context.WithCancelCause(context.Background())
	s.failed, s.fail = failed, func(err error) {
		fail(err)
		s.begin()
	}
	return s
}

// overdue returns an error when the shutdown has reached a limit, or nil when ctx is done.
// waits is like storageWaits.
func (s shutdown) overdue(ctx context.Context, waits func() []string) error {
	select {
	case <-s.begun.Done():
	case <-ctx.Done():
	}
	// Counting steps, instead of reading a clock, leaves out times in which the process was suspended.
	const step = time.Second
	var total, sinceFailure time.Duration
	var waited map[string]time.Duration
	for uptime.Sleep(ctx, step) == nil {
		before := waited
		waited = map[string]time.Duration{}
		for _, w := range waits() {
			if waited[w] = before[w] + step; waited[w] >= stallLimit {
				return fmt.Errorf("a disk or file system has not responded for %v", stallLimit)
			}
		}
		if s.failed.Err() != nil {
			sinceFailure += step
		}
		if total += step; total >= stopLimit || sinceFailure >= fatalLimit {
			return fmt.Errorf("the shutdown has not finished after %v", total)
		}
	}
	return nil
}

var uninterruptible = regexp.MustCompile(`(?s)\nState:\s+D.*\nvoluntary_ctxt_switches:\s+(\d+)`)

// storageWaits returns a name for the wait of each thread in uninterruptible sleep. A thread that
// wakes up and waits again gets another name.
func storageWaits() (waits []string) {
	threads, _ := filepath.Glob("/proc/self/task/*/status") // the pattern is valid
	for _, thread := range threads {
		status, _ := os.ReadFile(thread) // the thread may have ended
		if m := uninterruptible.FindSubmatch(status); m != nil {
			waits = append(waits, thread+string(m[1]))
		}
	}
	return waits
}

// limitShutdown enforces the limits until ctx is done. A daemon that shares its process with others
// cannot exit, so it only goes offline.
func (n *node) limitShutdown(ctx context.Context, ownsProcess bool) {
	waits := storageWaits
	if !ownsProcess {
		waits = func() []string { return nil }
	}
	err := n.shutdown.overdue(ctx, waits)
	if err == nil {
		return
	}
	n.goOffline()
	logged, done := context.WithTimeout(context.Background(), time.Second) // the log may be on the hung disk
	go func() {
		defer done()
		n.log.Error("cannot shut down in order; exiting without waiting any longer", "err", errors.Join(err, context.Cause(n.shutdown.failed)),
			"hint", "check this computer's disks and the kernel's log; the next start recovers as after a crash")
	}()
	<-logged.Done()
	if ownsProcess {
		closeAllSockets()
		os.Exit(1)
	}
}

// onFatal starts the shutdown after a fatal error. The node first goes offline, so that the others
// take over however long the rest takes. A node that was only removed or refused by its cluster is
// sound, and may still owe the response to "node remove".
func (n *node) onFatal(err error) {
	if !errors.Is(err, redoubt.ErrState) {
		n.goOffline()
	}
	n.shutdown.fail(err)
}

// disconnect closes the daemon's port and its connections to other daemons.
func (n *node) disconnect() {
	go func() { _ = n.mux.Close() }() // It waits for handshakes, which may wait for a disk.
	n.cred.EndAll(net.ErrClosed)
	n.sockets.Close()
}

var errOffline = fmt.Errorf("this daemon is shutting down: %w", redoubt.ErrUnavailable)

// dialWhile returns a dialer that fails once online is done.
func dialWhile(online context.Context, dial netmux.Way) netmux.Way {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if online.Err() != nil {
			return nil, errOffline
		}
		return dial(ctx, addr)
	}
}

// closeAllSockets prepares an exit. The kernel closes a process's descriptors only when its last thread
// has ended, so clients would wait as long as the disk. File locks stay, because a hung write may
// still complete. Each socket is replaced by an unusable descriptor, so that its number is not reused.
func closeAllSockets() {
	unusable, err := unix.Open("/proc", unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	entries, _ := os.ReadDir("/proc/self/fd") // the exit must follow in any case
	for _, e := range entries {
		fd, _ := strconv.Atoi(e.Name())
		if _, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE); err == nil {
			_ = unix.Dup3(unusable, fd, unix.O_CLOEXEC)
		}
	}
}
