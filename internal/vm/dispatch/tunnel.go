package dispatch

import (
	"context"
	"encoding/gob"
	"io"
	"net"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
)

// tunnel is a runner's connection for one machine.
type tunnel struct {
	id string
	net.Conn
}

// Tunnel serves a runner the disks or the definition of a machine that is placed on it,
// and closes c. Anything else gets no answer.
func (d *Dispatcher) Tunnel(c net.Conn, peer pki.Identity) {
	defer c.Close()
	var request [1 + runner.IDLength]byte
	_ = c.SetReadDeadline(time.Now().Add(runnerTimeout))
	if _, err := io.ReadFull(c, request[:]); err != nil {
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	t := &tunnel{string(request[1:]), c}
	d.tunnels.Store(t, nil) // before it is admitted, so that cutOff misses none
	defer d.tunnels.Delete(t)
	switch in := d.admit(peer, t.id); {
	case in == nil:
	case request[0] == runner.TunnelDefinition:
		if def, err := definitionOf(in); err == nil {
			_ = gob.NewEncoder(c).Encode(def) // the runner misses it, and says so
		}
	case request[0] == runner.TunnelDisks:
		if disks, err := net.Dial("unix", in.Socket); err == nil {
			runner.Splice(c, disks)
		}
	}
}

func (d *Dispatcher) admit(peer pki.Identity, id string) *export.Instance {
	if d.mayRun(peer) != nil {
		return nil
	}
	for _, p := range d.placed() {
		if p.ID == id && p.Runner == peer.Name && p.Boot == d.o.Boot {
			return d.instance(p)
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
