package runner

import (
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

const (
	// holdTime is how long a connection from QEMU waits for a node. It is limited because a QEMU
	// that is starting would block libvirt meanwhile.
	holdTime = 15 * time.Second
	// redialPause is the time between two attempts on the same route.
	redialPause = 500 * time.Millisecond
)

// Splice copies both ways until one side ends, and closes both.
func Splice(a, b net.Conn) {
	var wg sync.WaitGroup
	for _, way := range [][2]net.Conn{{a, b}, {b, a}} {
		wg.Go(func() {
			_, _ = io.Copy(way[0], way[1]) // QEMU connects again
			a.Close()
			b.Close()
		})
	}
	wg.Wait()
}

// tunnel sends a request to a node and runs use on the connection, which ends with ctx or with the route.
func (m *machine) tunnel(ctx context.Context, to route, what byte, use func(net.Conn) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(to.valid, cancel)()
	request := append([]byte{what}, m.id...)
	if what == TunnelDisks && to.epoch != 0 {
		request[0] = TunnelEpoch
		request = binary.LittleEndian.AppendUint64(request, uint64(to.epoch))
	}
	c, err := m.r.o.Dial(ctx, to.node)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := c.Write(request); err != nil {
		return err
	}
	return use(c)
}

func (m *machine) fetch(ctx context.Context) (def *vm.Definition, _ error) {
	if err := m.tunnel(ctx, m.router.current(), TunnelDefinition, func(c net.Conn) error { return gob.NewDecoder(c).Decode(&def) }); err != nil {
		return nil, &redoubt.Error{Op: "fetch the VM's definition from", Object: m.Node, Err: err}
	}
	return def, nil
}

// listen gives QEMU the socket of its disks, unless it has it.
func (m *machine) listen() error {
	if m.hangUp != nil {
		return nil
	}
	l, err := blockdev.ListenUnix(m.r.socket(m.id))
	if err != nil {
		return err
	}
	if err := m.r.o.Admit(m.r.socket(m.id)); err != nil {
		return errors.Join(err, l.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	m.hangUp = func() { cancel(); l.Close(); wg.Wait() }
	wg.Go(func() {
		for ctx.Err() == nil {
			if qemu, err := l.Accept(); err != nil {
				_ = uptime.Sleep(ctx, 100*time.Millisecond) // out of descriptors
			} else {
				wg.Go(func() { m.forward(ctx, qemu) })
			}
		}
	})
	return nil
}

// forward connects QEMU to the node that serves its disks. QEMU reconnects at once when it loses a
// connection, but pauses for a second or more after a failed attempt. So forward keeps the
// connection open until a node has begun the NBD handshake.
func (m *machine) forward(ctx context.Context, qemu net.Conn) {
	defer qemu.Close()
	defer context.AfterFunc(ctx, func() { qemu.Close() })()
	for deadline := time.Now().Add(holdTime); ctx.Err() == nil; {
		to := m.router.current()
		err := m.tunnel(ctx, to, TunnelDisks, func(node net.Conn) error { return spliceIfGreeted(qemu, node) })
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			m.r.complain(ctx, "a VM is waiting for its disks, because the node that has them cannot be reached", err)
			return
		}
		select {
		case <-to.valid.Done():
		case <-time.After(redialPause):
		case <-ctx.Done():
		}
	}
}

// spliceIfGreeted is Splice, but returns an error and leaves qemu untouched if the node sends nothing.
func spliceIfGreeted(qemu, node net.Conn) error {
	var first [1]byte
	_ = node.SetReadDeadline(time.Now().Add(holdTime))
	if _, err := io.ReadFull(node, first[:]); err != nil {
		return err
	}
	_ = node.SetReadDeadline(time.Time{})
	if _, err := qemu.Write(first[:]); err == nil {
		Splice(qemu, node)
	}
	return nil
}
