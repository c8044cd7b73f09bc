// Package hold stops the writes to a server's disks for a limited time.
//
// The agent may stall or die while the root file system is held, so a separate process with locked
// memory both holds and releases. It releases on request, at the limit, and when its connection to the
// agent ends. It records each target in a tmpfs before it holds it. If it is killed, the agent, systemd's
// ExecStopPost or the next Holder releases the recorded targets, whichever comes first.
//
// Under systemd, the process has its own unit, which Socket activates. The daemon's unit would not do:
// systemd kills the daemon's children when the daemon dies, and it calls mkdir for StateDirectory before
// each ExecStopPost, which blocks on a frozen file system. Without that socket, the process is a child.
//
// A hold only helps a round to pass its check. So what cannot be held, or is held by another program,
// is skipped.
//
// A freeze blocks writers while it flushes the file system, and cannot be interrupted. So before a pause,
// the file systems are flushed while writers continue, and the pause begins only if that was quick.
package hold

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/socketpair"
)

// Mode is a way to stop writes.
type Mode int

// The values of Mode.
const (
	Pause  Mode = iota // suspend device-mapper volumes, which flushes nothing, and freeze the other file systems
	Freeze             // flush and freeze all file systems
)

// ErrExpired means that the limit has ended a hold.
var ErrExpired = errors.New("the time limit was reached")

// ErrUnflushed means that a pause was not begun, because a freeze would probably have outlasted the limit.
// The file systems have been flushed, so the next attempt may succeed.
var ErrUnflushed = errors.New("a file system that must be frozen has too much unwritten data")

// replyTimeout is how long the process may take to reply, in addition to the limit.
const replyTimeout = time.Minute

// Socket returns the path at which systemd offers the process.
func Socket(memoryDir string) string { return filepath.Join(memoryDir, "hold.sock") }

// A Holder makes one hold at a time. Its methods may be called concurrently.
type Holder struct {
	records records
	dial    func() (net.Conn, error)
	closed  context.Context
	close   context.CancelFunc

	busy    sync.Mutex // locked from Hold until the release
	process *connection
}

// New returns a Holder, and releases what a killed process has left held. memoryDir must be on a tmpfs.
func New(memoryDir string) *Holder {
	return newHolder(newRecords(memoryDir, openTarget), func() (net.Conn, error) {
		if conn, err := net.Dial("unix", Socket(memoryDir)); err == nil {
			return conn, nil
		}
		return startChild(memoryDir)
	})
}

func newHolder(r records, dial func() (net.Conn, error)) *Holder {
	_ = r.releaseAbandoned() // the next hold tries again, and reports the error
	h := &Holder{records: r, dial: dial}
	h.closed, h.close = context.WithCancel(context.Background())
	return h
}

// Hold stops the writes to the disks with these kernel names, such as sda, until release is called or
// the limit is reached. The limit counts from the first suspend or freeze. release must be called, and
// returns an error if the hold had ended before. Until then, the caller must neither log nor write files.
func (h *Holder) Hold(ctx context.Context, mode Mode, devices []string, limit time.Duration) (release func() error, err error) {
	if !h.busy.TryLock() {
		return nil, explain(errBusy)
	}
	if err = h.connect(ctx); err == nil {
		err = h.process.call(ctx, request{mode, devices, limit})
	}
	if err != nil {
		h.busy.Unlock()
		return nil, explain(err)
	}
	return sync.OnceValue(func() error {
		defer h.busy.Unlock()
		return explain(h.process.call(context.Background(), request{}))
	}), nil
}

// Close makes the process release what it holds, and exit.
func (h *Holder) Close() error {
	h.close()
	return nil
}

func explain(err error) error {
	if err == nil {
		return nil
	}
	return &redoubt.Error{Op: "hold the server's writes", Err: err, Hint: "try again when the disks are less busy"}
}

// connect starts the process unless it runs.
func (h *Holder) connect(ctx context.Context) error {
	switch {
	case h.closed.Err() != nil:
		return redoubt.ErrClosed
	case ctx.Err() != nil:
		return ctx.Err()
	case h.process != nil && h.process.ended.Err() == nil:
		return nil
	}
	conn, err := h.dial()
	if err != nil {
		return err
	}
	c := &connection{requests: json.NewEncoder(conn), replies: make(chan reply, 1)}
	c.ended, c.end = context.WithCancel(h.closed)
	context.AfterFunc(c.ended, func() { _ = conn.Close() })
	go func() {
		defer c.end()
		receive(conn, c.replies)
		_ = h.records.releaseAbandoned() // as in newHolder
	}()
	h.process = c
	return nil
}

// connection is the agent's end of the socket to the process.
type connection struct {
	requests *json.Encoder
	replies  chan reply
	ended    context.Context
	end      context.CancelFunc
}

func (c *connection) call(ctx context.Context, r request) error {
	ctx, cancel := context.WithTimeout(ctx, r.Limit+replyTimeout)
	defer cancel()
	_ = c.requests.Encode(r) // the reader notices a broken connection too
	select {
	case answer := <-c.replies:
		return answer.err()
	case <-c.ended.Done():
		return fmt.Errorf("the process that holds the writes has exited: %w", redoubt.ErrUnavailable)
	case <-ctx.Done():
		c.end()
		return ctx.Err()
	}
}

// startChild passes a socket to the process in the way that systemd does.
func startChild(memoryDir string) (net.Conn, error) {
	ours, theirs, err := socketpair.ForChild()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	cmd := exec.Command("/proc/self/exe", "--"+Flag, memoryDir)
	cmd.Env, cmd.ExtraFiles, cmd.Stderr = append(os.Environ(), socketCount+"=1"), []*os.File{theirs}, os.Stderr
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true} // signals to the agent's process group must not reach it
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, ours.Close())
	}
	go func() { _ = cmd.Wait() }() // the child prints its own errors
	return ours, nil
}
