package dispatch

import (
	"context"
	"encoding/binary"
	"encoding/gob"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
)

// tunnel is a runner's connection for one machine.
type tunnel struct {
	id string
	net.Conn
	used atomic.Bool // the runner has sent something; see usedTunnel
}

func (t *tunnel) Read(p []byte) (int, error) {
	n, err := t.Conn.Read(p)
	if n > 0 {
		t.used.Store(true)
	}
	return n, err
}

// usedTunnel reports whether a VM has sent anything to its disks since the last call.
func (d *Dispatcher) usedTunnel(id string) (used bool) {
	for key := range d.tunnels.Range {
		if t := key.(*tunnel); t.id == id && t.used.Swap(false) {
			used = true
		}
	}
	return used
}

// tunnelRequest begins a tunnel.
type tunnelRequest struct {
	kind  byte
	id    string
	epoch redoubt.Epoch // only with runner.TunnelEpoch
}

func readTunnelRequest(r io.Reader) (tunnelRequest, error) {
	var head [1 + runner.IDLength]byte
	var epoch [8]byte
	_, err := io.ReadFull(r, head[:])
	if err == nil && head[0] == runner.TunnelEpoch {
		_, err = io.ReadFull(r, epoch[:])
	}
	return tunnelRequest{head[0], string(head[1:]), redoubt.Epoch(binary.LittleEndian.Uint64(epoch[:]))}, err
}

// Tunnel serves a runner the disks or the definition of a machine that is placed on it,
// and closes c. Anything else gets no answer.
func (d *Dispatcher) Tunnel(c net.Conn, peer pki.Identity) {
	defer c.Close()
	_ = c.SetReadDeadline(time.Now().Add(runnerTimeout))
	request, err := readTunnelRequest(c)
	if err != nil {
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	t := &tunnel{id: request.id, Conn: c}
	d.tunnels.Store(t, nil) // before it is admitted, so that cutOff misses none
	defer d.tunnels.Delete(t)
	switch in := d.admit(peer, t.id); {
	case in == nil:
	case request.kind == runner.TunnelDefinition:
		if def, err := definitionOf(in); err == nil {
			_ = gob.NewEncoder(c).Encode(def) // the runner misses it, and says so
		}
	case request.kind == runner.TunnelDisks, request.kind == runner.TunnelEpoch && request.epoch == in.Epoch:
		if disks, err := in.Connect(); err == nil {
			runner.Splice(t, disks)
		}
	}
}

func (d *Dispatcher) admit(peer pki.Identity, id string) *export.Instance {
	if d.mayRun(peer) != nil {
		return nil
	}
	for _, p := range d.placed() {
		if p.ID != id || p.Runner != peer.Name {
			continue
		}
		if in := d.instance(p); in != nil && p.mayContinue(in, d.o.Boot) {
			return in
		}
	}
	return nil
}

// cutOff ends the tunnels of machines that are disowned.
func (d *Dispatcher) cutOff() {
	for key := range d.tunnels.Range {
		if t := key.(*tunnel); !slices.ContainsFunc(d.placed(), func(p *Placement) bool { return p.ID == t.id }) {
			t.Close()
		}
	}
}

// remove has a runner destroy a machine. One that does not answer hears of it at its next hello.
func (d *Dispatcher) remove(ctx context.Context, p *Placement) {
	if p.Runner != "" {
		_, err := call[struct{}](ctx, d, p.Runner, runner.MethodRemove, p.ID)
		d.complain(ctx, p.Group, err)
	}
}
