package runner

import (
	"context"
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

// tunnel runs use on a connection to the node that has the disks, which ends with ctx.
func (m *machine) tunnel(ctx context.Context, what byte, use func(net.Conn) error) error {
	c, err := m.r.o.Dial(ctx, *m.node.Load())
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := c.Write(append([]byte{what}, m.id...)); err != nil {
		return err
	}
	return use(c)
}

func (m *machine) fetch(ctx context.Context) (def *vm.Definition, _ error) {
	if err := m.tunnel(ctx, TunnelDefinition, func(c net.Conn) error { return gob.NewDecoder(c).Decode(&def) }); err != nil {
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

func (m *machine) forward(ctx context.Context, qemu net.Conn) {
	defer qemu.Close()
	defer context.AfterFunc(ctx, func() { qemu.Close() })()
	err := m.tunnel(ctx, TunnelDisks, func(c net.Conn) error { Splice(qemu, c); return nil })
	m.r.complain(ctx, "a VM is waiting for its disks, because the node that has them cannot be reached", err)
}
