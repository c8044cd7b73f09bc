package export

import (
	"context"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/disk/clientcache"
)

// addresses keeps a socket open on this node for each group that runs at the secondary site, and
// routes its clients to the node that the catalog names.
type addresses struct {
	*node
	peers   netmux.Acceptor
	flusher *clientcache.Flusher
	closing sync.WaitGroup

	mu      sync.Mutex
	sockets map[redoubt.GroupID]*address
	offered map[redoubt.GroupID]*Instance // this node's productions that may run requests
}

type address struct {
	*blockdev.Gateway
	listener net.Listener
	uuid     string
	epoch    redoubt.Epoch // of its route
}

func atSecondary(g catalog.Group) bool { return g.Writer == catalog.TargetWriter(exporter(g)) }

func (ad *addresses) productionSocket(id redoubt.GroupID) string {
	return filepath.Join(ad.o.RunDir, string(id)+".sock")
}

// offer lets clients use a production for as long as its epoch is the current one.
func (ad *addresses) offer(in *Instance) error {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	if g, _ := ad.o.Node.Catalog().Group(in.Group); in.isCurrent(g) {
		ad.offered[in.Group] = in
	}
	return ad.reroute(in.Group)
}

func (in *Instance) isCurrent(g catalog.Group) bool { return in.UUID == g.UUID && in.Epoch == g.Epoch }

// withdraw undoes offer. It does not wait for the running requests.
func (ad *addresses) withdraw(in *Instance) {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	if ad.offered[in.Group] == in {
		delete(ad.offered, in.Group)
	}
	_ = ad.reroute(in.Group) // followCatalog reports a socket that cannot be opened.
}

// followCatalog updates the addresses whenever a group changes its writer, until the manager is closed.
func (ad *addresses) followCatalog() {
	var seen uint64
	var retry <-chan time.Time
	for due := true; ad.ctx.Err() == nil; {
		c := ad.o.Node.Catalog()
		changed := c.Changed()
		if revision := c.WriterRevision(); due || revision != seen {
			seen, due = revision, false
			if !ad.rerouteAll() {
				retry = time.After(time.Second)
			}
		}
		select {
		case <-changed:
		case <-retry:
			due = true
		case <-ad.ctx.Done():
		}
	}
	ad.rerouteAll() // closes all sockets
	ad.peers.Close()
	ad.peers.Wait()
	ad.closing.Wait()
}

func (ad *addresses) rerouteAll() (ok bool) {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	ids := slices.Sorted(maps.Keys(ad.sockets))
	for _, g := range ad.o.Node.Catalog().Groups() {
		if atSecondary(g) && ad.sockets[g.ID] == nil {
			ids = append(ids, g.ID)
		}
	}
	ok = true
	for _, id := range ids {
		if err := ad.reroute(id); err != nil {
			ok = false
			ad.complaints.Warn(ad.o.Logger, ad.o.Now(), "socket "+string(id), "cannot open this node's socket for the production disks; retrying", "group", string(id), "err", err, "hint", redoubt.Hint(err))
		}
	}
	return ok
}

// reroute opens, redirects or closes the address of a group. The caller holds ad.mu.
func (ad *addresses) reroute(id redoubt.GroupID) error {
	g, _ := ad.o.Node.Catalog().Group(id)
	a, wanted := ad.sockets[id], atSecondary(g) && ad.ctx.Err() == nil
	if a != nil && (!wanted || a.uuid != g.UUID) {
		ad.closeSocket(id)
		a = nil
	}
	if !wanted {
		return nil
	}
	route := blockdev.Route{Epoch: g.Epoch}
	if in := ad.offered[id]; in != nil && in.isCurrent(g) {
		route.Server = in.server
	} else if exporter(g) != ad.o.ID && ad.o.DialNBD != nil {
		route.Node = exporter(g)
	}
	if a == nil && route.Server == nil && route.Node == "" {
		return nil // There is no socket until the disks have been opened.
	}
	if a == nil || a.epoch != g.Epoch {
		route.Since = generationStart(ServingOf(ad.o.Node.Catalog(), g), g.Epoch)
	}
	if a == nil {
		return ad.openSocket(g, route)
	}
	a.epoch = g.Epoch
	a.SetRoute(route)
	return nil
}

// GenerationStart returns the epoch of the last failover or takeover of a group that runs at this site.
func GenerationStart(c *catalog.Catalog, g catalog.Group) redoubt.Epoch {
	return generationStart(ServingOf(c, g), g.Epoch)
}

// generationStart returns the last epoch up to now that began with a failover or a takeover.
func generationStart(s Serving, now redoubt.Epoch) redoubt.Epoch {
	for _, c := range slices.Backward(s.Changes) {
		if c.Lost && c.Epoch <= now {
			return c.Epoch
		}
	}
	return s.First
}

func (ad *addresses) openSocket(g catalog.Group, route blockdev.Route) error {
	l, err := ad.o.Listen(ad.productionSocket(g.ID))
	if err != nil {
		return err
	}
	flush := func(ctx context.Context, users []blockdev.Users) (func(), []string) {
		return ad.flusher.Flush(ctx, users)
	}
	files := filepath.Join(ad.o.RunDir, string(g.ID))
	o := blockdev.GatewayOptions{Name: g.UUID, Node: ad.o.ID, Dial: ad.dialNode, Flush: flush, Guests: files + ".clients", Unidentified: files + ".unidentified", Logger: ad.o.Logger.With("group", string(g.ID))}
	a := &address{Gateway: blockdev.NewGateway(o, route), listener: l, uuid: g.UUID, epoch: g.Epoch}
	ad.sockets[g.ID] = a
	go accept(l, a.Serve, o.Logger)
	return nil
}

// closeSocket removes the socket at once, and disconnects its clients in the background.
func (ad *addresses) closeSocket(id redoubt.GroupID) {
	a := ad.sockets[id]
	delete(ad.sockets, id)
	_ = a.listener.Close()
	a.Stop()
	ad.closing.Go(func() { _ = a.Close() })
}

func (ad *addresses) dialNode(ctx context.Context, id redoubt.NodeID) (net.Conn, error) {
	n, ok := ad.o.Node.Catalog().Node(id)
	if !ok {
		return nil, &redoubt.Error{Op: "connect to node", Object: string(id), Err: redoubt.ErrNotFound}
	}
	return dialer(ad.o.DialNBD).to(pki.Identity{Role: pki.RoleTarget, Name: string(id)})(ctx, n.Addr)
}

// gateway returns the gateway of the group with a UUID, or nil.
func (ad *addresses) gateway(uuid string) *blockdev.Gateway {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	for _, a := range ad.sockets {
		if a.uuid == uuid {
			return a.Gateway
		}
	}
	return nil
}

// ServeNBD accepts the connections that other nodes make with Options.DialNBD, until the manager is closed.
func (ad *addresses) ServeNBD(l net.Listener) error {
	return ad.peers.Serve("accept forwarded NBD clients", l, func(c net.Conn, peer pki.Identity) {
		n, known := ad.o.Node.Catalog().Node(redoubt.NodeID(peer.Name))
		if peer.Role != pki.RoleTarget || !known || n.State == catalog.NodeRemoved {
			_ = c.Close()
			return
		}
		blockdev.ServeGatewayPeer(ad.ctx, c, n.ID, ad.gateway)
	})
}

// Address returns this node's socket for the production disks of a group, and the node that serves
// them. ok is false if there is no such socket.
func (ad *addresses) Address(g catalog.Group) (socket string, serving redoubt.NodeID, ok bool) {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	return ad.productionSocket(g.ID), exporter(g), atSecondary(g) && ad.reroute(g.ID) == nil && ad.sockets[g.ID] != nil
}

// AddressClients returns the number of NBD connections to a production disk on this node's socket.
func (ad *addresses) AddressClients(g catalog.Group, disk string) int {
	if gateway := ad.gateway(g.UUID); gateway != nil {
		return gateway.Clients(disk)
	}
	return 0
}

// RefusedNames is blockdev.Gateway.Refusing for this node's socket of a group, if it has one.
func (ad *addresses) RefusedNames(g catalog.Group) map[string]string {
	if gateway := ad.gateway(g.UUID); gateway != nil {
		return gateway.Refusing()
	}
	return nil
}

// ReadmitClients is blockdev.Gateway.Readmit for this node's socket of a group.
func (ad *addresses) ReadmitClients(ctx context.Context, id redoubt.GroupID) (changed bool, err error) {
	g, _ := ad.o.Node.Catalog().Group(id)
	gateway := ad.gateway(g.UUID)
	if gateway == nil {
		return false, &redoubt.Error{Op: "readmit the clients of group", Object: string(id), Err: fmt.Errorf("this node does not serve its disks: %w", redoubt.ErrState),
			Hint: "run the command on the host that serves them"}
	}
	return gateway.Readmit(ctx)
}
