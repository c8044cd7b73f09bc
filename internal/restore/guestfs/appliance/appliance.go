package appliance

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

const (
	startTimeout = 10 * time.Minute
	// kvmTimeout is how long a start with KVM may take. It needs seconds, but some hypervisors offer
	// their guests a /dev/kvm that cannot boot Linux.
	kvmTimeout   = 45 * time.Second
	replyTimeout = 5 * time.Minute // replaying a large journal without KVM is the slowest request
)

var (
	errKVMHangs = errors.New("the appliance does not start with KVM")
	errClosed   = fmt.Errorf("the libguestfs appliance has been stopped: %w", redoubt.ErrUnavailable)
)

// Appliance is a libguestfs appliance that reads one recovery point at a time.
type Appliance struct {
	pool   *Pool
	ctx    context.Context // ends when the appliance stops, with the reason as its cause
	stop   context.CancelCauseFunc
	ready  chan struct{} // closed when the agent has started
	drives *drives       // set before ready is closed
	calls  chan call
	phase  atomic.Pointer[string]
	failed atomic.Bool // a caller of Wait has seen the appliance fail

	// Guarded by pool.mu.
	key      string
	users    int
	lastUsed time.Time
	idle     *time.Timer
}

// call is a function that talks to the agent, for the goroutine that owns the connection.
type call struct {
	do   func(*session) error
	done chan error
}

// Phase describes what an appliance that is not ready yet is doing.
func (a *Appliance) Phase() string { return *a.phase.Load() }

func (a *Appliance) setPhase(text string) { a.phase.Store(&text) }

// Wait returns when the appliance is ready or has failed, or when ctx ends. The start continues in any case.
func (a *Appliance) Wait(ctx context.Context) error {
	select {
	case <-a.ready:
	case <-a.ctx.Done():
	case <-ctx.Done():
		return ctx.Err()
	}
	err := context.Cause(a.ctx)
	a.failed.Store(err != nil)
	return err
}

func (a *Appliance) isReady() bool {
	select {
	case <-a.ready:
		return true
	default:
		return false
	}
}

// run is the life of the appliance. It returns the reason for its end.
func (a *Appliance) run(open func(context.Context) (Point, error)) error {
	p, err := open(a.ctx)
	if err != nil {
		return err
	}
	a.drives, err = newDrives(p)
	defer a.drives.close()
	if err != nil {
		return err
	}
	if err = a.boot(a.pool.emulate.Load()); errors.Is(err, errKVMHangs) && !a.isReady() {
		a.pool.logger.Warn("libguestfs did not start with KVM in time, trying emulation", "timeout", kvmTimeout)
		err = a.boot(true)
	}
	return err
}

// boot starts the virtual machine, and serves calls until it ends.
func (a *Appliance) boot(emulate bool) error {
	ctx, cancel := context.WithCancelCause(a.ctx)
	defer cancel(nil)
	tooSlow := time.AfterFunc(startTimeout, func() { cancel(startError(fmt.Sprint("it was not ready after ", startTimeout))) })
	defer tooSlow.Stop()
	h, err := startHelper(ctx)
	if err != nil {
		cancel(err)
		return context.Cause(ctx)
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer h.close()
	context.AfterFunc(ctx, func() { _ = h.agent.Close() })
	exited := make(chan struct{})
	tasks.Go(func() { a.drives.serve(ctx, h.nbd, cancel) })
	tasks.Go(func() {
		defer close(exited)
		if text := h.output(); a.isReady() {
			cancel(failed("the libguestfs appliance has crashed, perhaps because a file system is damaged: %s", oneLine(text)))
		} else {
			cancel(startError(text))
		}
	})

	kvmHangs := time.AfterFunc(kvmTimeout, func() { cancel(errKVMHangs) })
	defer kvmHangs.Stop()
	a.setPhase("starting libguestfs")
	if emulate || !h.kvm {
		kvmHangs.Stop()
		a.setPhase("starting libguestfs without KVM, which can take a minute")
	}
	s, err := connect(ctx, h, h.script(len(a.drives.names), a.drives.agentSize, emulate))
	if err == nil {
		tooSlow.Stop()
		kvmHangs.Stop()
		a.pool.emulate.CompareAndSwap(false, emulate)
		close(a.ready)
		err = a.serve(ctx, s)
	}
	// A broken connection says little, so let the helper or the drives report the cause first.
	select {
	case <-ctx.Done():
	case <-time.After(exitTimeout):
		cancel(failed("the libguestfs appliance does not respond, perhaps because a file system is damaged: %v", err))
	}
	h.hangUp()
	<-exited
	return context.Cause(ctx)
}

// serve carries out calls until the connection to the agent fails. The caller whose call breaks it gets the cause from a.ctx.
func (a *Appliance) serve(ctx context.Context, s *session) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case c := <-a.calls:
			err := c.do(s)
			if s.broken != nil {
				return s.broken
			}
			c.done <- err
		}
	}
}

// call runs do when it is its turn. If it returns an error, do may still be running.
func (a *Appliance) call(ctx context.Context, do func(*session) error) error {
	c := call{do, make(chan error, 1)}
	for calls := a.calls; ; {
		select {
		case calls <- c:
			calls = nil
		case err := <-c.done:
			return err
		case <-a.ctx.Done():
			return context.Cause(a.ctx)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (a *Appliance) ask(ctx context.Context, r request) (*reply, error) {
	out := new(reply)
	if err := a.call(ctx, func(s *session) error { return s.ask(r, out) }); err != nil {
		return nil, err
	}
	return out, nil
}

// Root returns the root directory of a volume, which lists the logical volumes if its format is LVM.
// Wait must have succeeded. The node and its children can be read until ctx ends.
func (a *Appliance) Root(ctx context.Context, volume string) (guestfs.Node, error) {
	drive := slices.Index(a.drives.names, volume)
	if drive < 0 {
		// The caller has seen the volume, so it must not be reported as missing.
		a.retire()
		return nil, failed("volume %q could not be read when libguestfs started, so try again", volume)
	}
	return (&node{ctx: ctx, appliance: a, drive: drive}).Child("")
}

// Switch makes a private appliance read another point, which is much faster than starting one. That is
// possible only if both points have the same volumes. If it fails, the appliance must be released.
// Wait must have succeeded.
func (a *Appliance) Switch(ctx context.Context, open func(context.Context) (Point, error)) error {
	return a.call(ctx, func(s *session) error {
		p, err := open(a.ctx)
		if err != nil {
			return err
		}
		if !a.drives.fits(p) {
			p.Close()
			return failed("the recovery points have different volumes")
		}
		if err := s.ask(request{Op: opUnmount}, new(reply)); err != nil {
			p.Close()
			return err
		}
		a.drives.replace(p)
		return s.ask(request{Op: opRefresh}, new(reply))
	})
}

// session is the connection to the agent.
type session struct {
	conn   net.Conn
	limit  io.LimitedReader
	in     *gob.Decoder
	out    *gob.Encoder
	broken error
}

// connect sends the script, and waits for the agent. The connection is closed when ctx ends.
func connect(ctx context.Context, h *helper, script string) (*session, error) {
	if _, err := io.WriteString(h.conn, script); err != nil {
		return nil, err
	}
	conn, err := h.agent.Accept()
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	s := &session{conn: conn, limit: io.LimitedReader{R: conn, N: maxReply}, out: gob.NewEncoder(conn)}
	s.in = gob.NewDecoder(&s.limit)
	return s, s.in.Decode(new(reply))
}

func (s *session) ask(r request, out *reply) error {
	s.limit.N = maxReply
	if s.broken = errors.Join(s.conn.SetDeadline(time.Now().Add(replyTimeout)), s.out.Encode(r)); s.broken == nil {
		s.broken = s.in.Decode(out)
	}
	if s.broken != nil {
		return s.broken
	}
	return out.err()
}
