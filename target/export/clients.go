package export

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
)

// boundaryWait is what a client gets to come to a request boundary when the
// export is closed.
const boundaryWait = 2 * time.Second

// flushTimeout limits the flush of all clients before a failback.
const flushTimeout = 3 * time.Minute

// serve makes the disks available to clients: a test failover on a socket of its own, and a production
// at the group's address.
func (in *Instance) serve(ad *addresses, log *slog.Logger) error {
	if err := in.newServer(ad.node, log); err != nil {
		return err
	}
	if in.Kind == KindFailover {
		in.addresses = ad
		return ad.offer(in)
	}
	l, err := ad.o.Listen(in.Socket)
	if err == nil {
		go accept(l, in.server.Serve, log)
	}
	return err
}

// newServer creates the NBD server of the disks, without a listener.
func (in *Instance) newServer(nd *node, log *slog.Logger) error {
	shared := func() bool { // The disks of a recovery check are its script's own, and are discarded.
		return in.Check != "" || nd.o.Shared != nil && nd.o.Shared(in.Group)
	}
	in.server = blockdev.NewServer(blockdev.ServerOptions{Logger: log, Shared: shared})
	for _, v := range in.disks.Volumes() {
		desc := fmt.Sprintf("%s of %s at %s", in.Kind, in.Group, nd.openedAt(in))
		if err := in.server.Add(blockdev.Export{Name: v.Disk().Name, Volume: v, Description: desc, Era: in.era(v.Disk().ID)}); err != nil {
			return err
		}
	}
	return nil
}

// openedAt returns the recovery point that clients are told of. A move must not change it, because the
// kernel recognises a disk by its description.
func (nd *node) openedAt(in *Instance) redoubt.Position {
	if in.Kind == KindFailover {
		if g, s, _, err := nd.serving(in.Group, in.Epoch); err == nil && s.First != in.Epoch {
			return g.Promoted
		}
	}
	return in.Point
}

func accept(l net.Listener, serve func(net.Listener) error, log *slog.Logger) {
	if err := serve(l); err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, redoubt.ErrClosed) {
		log.Error("the NBD server stopped", "socket", l.Addr().String(), "err", err)
	}
}

// stopServing undoes serve. The group's address stays open while any node has the production.
func (in *Instance) stopServing() {
	if in.addresses != nil {
		in.addresses.withdraw(in)
	}
	if in.server != nil {
		in.server.Shutdown(boundaryWait)
	}
}

// pauseClients returns when no request is running, and keeps further requests and new connections
// waiting. After resume, they continue on the node that this node's catalog names.
func (p *production) pauseClients() (resume func()) {
	p.addresses.withdraw(p.Instance)
	p.server.AwaitIdle()
	return func() {
		if p.ctx.Err() == nil {
			_ = p.addresses.offer(p.Instance) // The socket is already open.
		}
	}
}

// flushClients flushes and freezes the file systems on the disks until thawClients, on all nodes, and
// logs iSCSI initiators out. It describes the clients that it cannot flush.
func (p *production) flushClients(ctx context.Context) []string {
	p.thawClients()
	if g := p.gateway(); g != nil {
		initiators, resume := p.node.withdrawShares(p.Instance)
		ctx, cancel := context.WithTimeout(ctx, flushTimeout)
		defer cancel()
		thaw, unflushed := g.Flush(ctx, p.server)
		p.thaw.Store(new(func() { thaw(); resume() }))
		return append(unflushed, initiators...)
	}
	return nil
}

func (nd *node) withdrawShares(in *Instance) (initiators []string, resume func()) {
	if nd.o.WithdrawShares == nil {
		return nil, func() {}
	}
	return nd.o.WithdrawShares(in)
}

func (p *production) thawClients() {
	if thaw := p.thaw.Swap(nil); thaw != nil {
		(*thaw)()
	}
}

// gateway returns nil unless the instance is a production whose group still runs at this site.
func (in *Instance) gateway() *blockdev.Gateway {
	if in.addresses == nil {
		return nil
	}
	return in.addresses.gateway(in.UUID)
}

// Clients returns the number of NBD connections to a disk, including those from other nodes.
func (in *Instance) Clients(disk string) int { return in.server.Clients(disk) }

// Users returns who uses a disk. It asks the nodes that forward clients.
func (in *Instance) Users(disk string) blockdev.Users {
	if g := in.gateway(); g != nil {
		return g.Users(in.server, disk)
	}
	return in.server.Users(disk)
}

// Connect returns an NBD connection that only this instance serves. When the disks move, it is closed,
// and its waiting requests get no reply.
func (in *Instance) Connect() (net.Conn, error) {
	if in.Kind != KindFailover {
		return net.Dial("unix", in.Socket)
	}
	g := in.gateway()
	if g == nil {
		return nil, epochOver(in.Group, in.Epoch)
	}
	client, server, err := socketPair()
	if err == nil {
		g.ServeInEpoch(server, in.Epoch)
	}
	return client, err
}

func socketPair() (a, b net.Conn, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	first, second := os.NewFile(uintptr(fds[0]), "nbd"), os.NewFile(uintptr(fds[1]), "nbd")
	defer first.Close()
	defer second.Close()
	if a, err = net.FileConn(first); err != nil {
		return nil, nil, err
	}
	if b, err = net.FileConn(second); err != nil {
		return nil, nil, errors.Join(err, a.Close())
	}
	return a, b, nil
}
