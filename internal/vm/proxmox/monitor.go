package proxmox

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// maxReply bounds a line from QEMU or from the guest agent, which the guest controls.
const maxReply = 32 << 20

// CommandError is an error that QEMU or the guest agent has returned.
type CommandError struct{ Class, Desc string }

func (e *CommandError) Error() string { return e.Desc }

// Monitor is a connection to a VM's QEMU. It is not safe for concurrent use.
type Monitor struct {
	ctx   context.Context
	vmid  string
	peer  string // for messages
	conn  net.Conn
	lines *bufio.Scanner
}

type request struct {
	Execute   string `json:"execute"`
	Arguments any    `json:"arguments,omitempty"`
	ID        string `json:"id,omitempty"`
}

type reply struct {
	QMP    json.RawMessage // the greeting
	ID     string
	Return json.RawMessage
	Error  *CommandError
}

// Monitor calls f with a new connection, which breaks when ctx ends. Proxmox cannot reach the VM
// meanwhile, so f must be brief.
func (c *Conn) Monitor(ctx context.Context, vmid string, f func(*Monitor) error) error {
	return c.connect(ctx, vmid, ".qmp", "QEMU", func(m *Monitor) error {
		// Nothing is sent before the greeting. QEMU would run it after we have given up waiting.
		if _, err := m.await(func(r reply) bool { return r.QMP != nil }); err != nil {
			return m.failed("connect to", err)
		}
		if err := m.QMP("qmp_capabilities", nil, nil); err != nil {
			return err
		}
		return f(m)
	})
}

// QMP runs a command. arguments and result are as for JSON, and may be nil.
func (m *Monitor) QMP(command string, arguments, result any) error {
	id := "redoubt-" + rand.Text() // QEMU may still send the reply to a command of the previous client
	return m.exchange(request{command, arguments, id}, result, func(r reply) bool { return r.ID == id })
}

func (c *Conn) qmp(ctx context.Context, vmid, command string, arguments, result any) error {
	return c.Monitor(ctx, vmid, func(m *Monitor) error { return m.QMP(command, arguments, result) })
}

func (c *Conn) connect(ctx context.Context, vmid, suffix, peer string, f func(*Monitor) error) (err error) {
	ctx, cancel := limit(ctx, callLimit)
	defer cancel()
	m := &Monitor{ctx: ctx, vmid: vmid, peer: peer}
	if !validID.MatchString(vmid) {
		return m.failed("connect to", redoubt.ErrNotFound)
	}
	if m.conn, err = dial(ctx, c.root+runDir+vmid+suffix); err != nil {
		if run, _ := c.Process(vmid); run < 0 {
			return m.failed("connect to", fmt.Errorf("the VM is not running: %w", redoubt.ErrState))
		}
		return m.failed("connect to", m.unanswered(err))
	}
	defer m.conn.Close()
	defer context.AfterFunc(ctx, func() { m.conn.Close() })()
	m.lines = bufio.NewScanner(m.conn)
	m.lines.Buffer(nil, maxReply)
	return f(m)
}

// dial waits while the socket's queue is full.
func dial(ctx context.Context, path string) (conn net.Conn, err error) {
	_ = poll(ctx, 20*time.Millisecond, func() bool { // err says more than the context's error
		conn, err = new(net.Dialer).DialContext(ctx, "unix", path)
		return !errors.Is(err, syscall.EAGAIN)
	})
	return conn, err
}

func (m *Monitor) exchange(q request, result any, matches func(reply) bool) error {
	op := "run " + q.Execute + " in"
	text, err := json.Marshal(q)
	if err != nil {
		return m.failed(op, err)
	}
	if _, err := m.conn.Write(append(text, '\n')); err != nil {
		return m.failed(op, m.unanswered(err))
	}
	r, err := m.await(matches)
	switch {
	case err != nil:
	case r.Error != nil:
		err = r.Error
	case result != nil:
		err = json.Unmarshal(r.Return, result)
	}
	if err != nil {
		return m.failed(op, err)
	}
	return nil
}

// await skips events, and what remains of the replies to other clients.
func (m *Monitor) await(matches func(reply) bool) (reply, error) {
	for m.lines.Scan() {
		var r reply
		if json.Unmarshal(afterDelimiter(m.lines.Bytes()), &r) == nil && matches(r) {
			return r, nil
		}
	}
	return reply{}, m.unanswered(cmp.Or(m.lines.Err(), io.ErrUnexpectedEOF))
}

func (m *Monitor) unanswered(err error) error {
	return fmt.Errorf("%s is not responding: %w: %w", m.peer, cmp.Or(m.ctx.Err(), err), redoubt.ErrUnavailable)
}

func (m *Monitor) failed(op string, err error) error {
	return &redoubt.Error{Op: op + " VM", Object: m.vmid, Err: err}
}

// Written returns how many bytes a guest has written to its disks since its start.
func (c *Conn) Written(ctx context.Context, vmid string) (n int64, _ error) {
	var disks []struct {
		Stats struct {
			Written int64 `json:"wr_bytes"`
		}
	}
	err := c.qmp(ctx, vmid, "query-blockstats", nil, &disks)
	for _, d := range disks {
		n += d.Stats.Written
	}
	return n, err
}

// Screen returns a picture of a VM's first screen, as PPM.
func (c *Conn) Screen(ctx context.Context, vmid string) ([]byte, error) {
	f, err := os.CreateTemp(c.root+runDir, "redoubt-screen-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	if err := c.qmp(ctx, vmid, "screendump", map[string]string{"filename": f.Name()}, nil); err != nil {
		return nil, err
	}
	return io.ReadAll(f)
}
