package source

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// exports serves the group's disks to NBD clients: on a unix socket, and over TCP.
type exports struct {
	*core
	authority *authority
	server    *blockdev.Server
	socket    string
	local     net.Listener           // at socket
	tcp       atomic.Pointer[port]   // nil if there is none
	openPort  atomic.Pointer[string] // see openPortKey

	tlsClients sync.Map // the name in the certificate of each connection over TLS
}

// port is where NBD is served over TCP.
type port struct {
	net.Listener
	tls bool
}

// prepare makes the server, which no client reaches yet.
func (x *exports) prepare() error {
	guests := filepath.Join(x.host.RunDir, string(x.cfg.Name)+".clients")
	unidentified := filepath.Join(x.host.DataDir, string(x.cfg.Name)+".unidentified") // It outlives the group, as its clients may.
	x.server = blockdev.NewServer(blockdev.ServerOptions{Logger: x.log, ReadMemory: x.cfg.ReadMemory, Guests: guests, Unidentified: unidentified, Shared: x.shared})
	x.noteUpgrade()
	for _, v := range x.disks.Volumes() {
		if err := x.add(v); err != nil {
			return err
		}
	}
	return nil
}

func (x *exports) shared() bool { return x.settings().Shared }

// oneWriterKey is in the state of a journal that has been opened by a version with one writer per disk.
const oneWriterKey = "one-writer"

// noteUpgrade keeps the clients of an older version writing. Those with TLS have to reconnect after an upgrade.
func (x *exports) noteUpgrade() {
	if _, noted, err := x.journal.State(oneWriterKey); noted || err != nil || !x.servesDisks {
		return
	}
	if x.journal.Head().LSN > 0 {
		x.server.ExemptReturningClients()
	}
	if err := x.putState(oneWriterKey, true); err != nil {
		x.log.Warn("cannot record the upgrade in the journal, so the disks will accept several writers again after the next start", "err", err)
	}
}

// add serves a disk, unless the group's machine keeps its own disks.
func (x *exports) add(v *blockdev.Volume) error {
	if !x.servesDisks {
		return nil
	}
	return x.server.Add(x.export(v))
}

// inUse reports whether any disk has a client.
func (x *exports) inUse() bool {
	return slices.ContainsFunc(x.authority.identity().Disks, func(d redoubt.Disk) bool { return x.server.Clients(d.Name) > 0 })
}

// serve begins to export the disks on the group's unix socket, and over TCP if
// that is wanted: with TLS to the group's clients, or plain on the loopback.
func (x *exports) serve() error {
	x.socket = filepath.Join(x.host.RunDir, string(x.cfg.Name)+".sock")
	listen := x.host.ListenUnix
	if listen == nil {
		listen = blockdev.ListenUnix
	}
	l, err := x.host.Sockets.Listen("unix:"+x.socket, func() (net.Listener, error) { return listen(x.socket) })
	if err != nil {
		return err
	}
	if err := x.serveTCP(&x.cfg); err != nil {
		x.host.Sockets.Return(l) // the next attempt listens again
		return err
	}
	x.local = l
	go x.accept(l, x.server.Serve)
	return nil
}

// serveTCP listens as cfg says, and no longer as before. Connections stay.
func (x *exports) serveTCP(cfg *GroupConfig) error {
	switch err := x.checkTCP(cfg); {
	case err != nil:
		return err
	case len(cfg.Clients) > 0:
		return x.serveTLS(cfg.Listen)
	case cfg.Listen != "":
		return x.servePlain(cfg.Listen)
	}
	x.setPort(nil)
	return nil
}

// checkTCP refuses what is never served: NBD without TLS must not leave this host.
func (x *exports) checkTCP(cfg *GroupConfig) error {
	host, _, _ := net.SplitHostPort(cfg.Listen)
	switch secure := len(cfg.Clients) > 0; {
	case secure && (x.host.Credentials == nil || cfg.Listen == ""):
		return &redoubt.Error{Op: "serve NBD with TLS for group", Object: string(x.cfg.Name), Err: redoubt.ErrInvalid, Hint: "nbd.clients requires an address in nbd.listen and a certificate for this host"}
	case !secure && cfg.Listen != "" && !net.ParseIP(host).IsLoopback():
		return &redoubt.Error{Op: "serve NBD on", Object: cfg.Listen, Err: redoubt.ErrInvalid,
			Hint: "NBD over TCP without TLS is served only on loopback addresses, such as 127.0.0.1:10809; to serve other hosts with TLS, list them in nbd.clients"}
	}
	return nil
}

// tryTCP returns what speaks against moveTCP, and serves nobody.
func (x *exports) tryTCP(from, to *GroupConfig) error {
	if err := x.checkTCP(to); err != nil || to.Listen == "" {
		return err
	}
	l, err := netmux.Bind(to.Listen)
	switch {
	case err == nil:
		return l.Close()
	case inOwnWay(from, to, err):
		return nil
	}
	return errListen(to.Listen, err)
}

// inOwnWay reports whether err may come of the port that the group has now.
func inOwnWay(from, to *GroupConfig, err error) bool {
	_, was, _ := net.SplitHostPort(from.Listen)
	return errors.Is(err, syscall.EADDRINUSE) && strings.HasSuffix(to.Listen, ":"+was)
}

// moveTCP is serveTCP for a group that is served as from says, and is so after an error.
func (x *exports) moveTCP(from, to *GroupConfig) error {
	err := x.serveTCP(to)
	if !inOwnWay(from, to, err) {
		return err
	}
	x.setPort(nil)
	if err = x.serveTCP(to); err != nil {
		return errors.Join(err, x.serveTCP(from))
	}
	return nil
}

func (x *exports) setPort(p *port) {
	if old := x.tcp.Swap(p); old != nil {
		x.host.Sockets.Drop(old.Listener)
	}
}

func (x *exports) remote() Remote {
	if p := x.tcp.Load(); p != nil {
		return Remote{p.Addr(), p.tls}
	}
	return Remote{}
}

func (x *exports) export(v *blockdev.Volume) blockdev.Export {
	d := v.Disk()
	return blockdev.Export{Name: d.Name, Volume: v, Description: "protection group " + string(x.cfg.Name), Era: x.era(x.authority.Role(), d.ID)}
}

func (x *exports) accept(l net.Listener, serve func(net.Listener) error) {
	if err := serve(l); err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, redoubt.ErrClosed) {
		x.log.Error("the NBD server stopped", "address", l.Addr().String(), "err", err)
	}
}

// servePlain serves TCP to users of this host.
func (x *exports) servePlain(addr string) error {
	l, err := x.listenTCP(addr, false)
	if err != nil {
		return err
	}
	go x.accept(x.onlyUsers(l), x.server.Serve)
	return nil
}

// serveTLS serves TCP to the group's clients alone.
func (x *exports) serveTLS(addr string) error {
	l, err := x.listenTCP(addr, true)
	if err != nil {
		return err
	}
	sec := blockdev.Security{Config: x.host.Credentials.ServerTLS(), Guard: x.guard, Authorise: func(s tls.ConnectionState, export string) error {
		return mayUse(s, x.settings().Clients, export)
	}}
	go x.accept(l, func(l net.Listener) error { return x.server.ServeTLS(l, sec) })
	return nil
}

// guard ends a connection whose certificate is revoked, or whose client is taken off the list.
func (x *exports) guard(peer tls.ConnectionState, end func(why error)) (release func()) {
	ctx, cancel := context.WithCancel(context.Background())
	go func(s *settings) {
		for {
			select {
			case <-ctx.Done():
				return
			case <-s.replaced:
			}
			s = x.settings()
			if err := mayUse(peer, s.Clients, string(s.Name)); err != nil {
				end(err)
				return
			}
		}
	}(x.settings())
	unguard := x.host.Credentials.Guard(peer, end)
	if id, err := pki.PeerIdentity(peer); err == nil && id.Role == pki.RoleClient {
		x.tlsClients.Store(&peer, id.Name)
	}
	return func() {
		cancel()
		unguard()
		x.tlsClients.Delete(&peer)
	}
}

func errListen(addr string, err error) error {
	return &redoubt.Error{Op: "serve NBD on", Object: addr, Err: err, Hint: "check whether another program or another group is using the port"}
}

func (x *exports) listenTCP(addr string, secure bool) (net.Listener, error) {
	l, err := x.host.Sockets.Listen("tcp:"+addr, func() (net.Listener, error) { return netmux.Bind(addr) })
	if err != nil {
		return nil, errListen(addr, err)
	}
	x.setPort(&port{l, secure})
	if netmux.Absent(l.Addr()) {
		x.log.Warn("this host does not have the nbd.listen address yet; clients can connect as soon as it does", "listen", addr)
	}
	return l, nil
}

// mayUse returns nil if the peer holds a certificate of the role client whose
// name is in the list. No other role will do: an operator's certificate opens
// the admin RPC, not the content of disks, and a source's opens neither.
func mayUse(s tls.ConnectionState, clients []string, export string) error {
	id, err := pki.PeerIdentity(s)
	if err != nil {
		return err
	}
	if id.Role == pki.RoleClient && slices.Contains(clients, id.Name) {
		return nil
	}
	hint := "add " + id.Name + " to nbd.clients of the group, in redoubtd.yaml or with redoubt group set"
	if id.Role != pki.RoleClient {
		hint = "use a certificate with the role client; to get one, run on a node: redoubt token create --role client --name NAME"
	}
	return &redoubt.Error{Op: "use export", Object: export, Hint: hint, Err: fmt.Errorf("%s is not allowed to use this export: %w", id, redoubt.ErrDenied)}
}

// era is the role's, of this journal: another one knows nothing of its clients.
func (x *exports) era(r Role, d redoubt.DiskID) string {
	return r.era(d) + "-" + x.journal.ID()[:6]
}

// renew ends the connections of those who know another era than the role's, and has
// new ones wait for change. The caller holds step.
func (x *exports) renew(r Role, change func()) {
	id := x.authority.identity()
	era := func(export string) string {
		d, _ := id.disk(export)
		return x.era(r, d.ID)
	}
	if slices.ContainsFunc(x.server.Exports(), func(e blockdev.Export) bool { return e.Era != era(e.Name) }) {
		_, resume := x.withdrawShares()
		defer resume()
	}
	x.server.Begin(era, change)
}

// reopen lets clients do what the role allows.
func (x *exports) reopen() {
	x.renew(x.authority.Role(), func() { x.disks.SetReadOnly(x.authority.mayWrite()) })
}

// publishWriter makes the saved role r effective while new connections wait. So a client that
// connects once the status shows r can write, and is not disconnected. The caller holds step.
func (x *exports) publishWriter(r Role) {
	x.renew(r, func() {
		x.authority.publish(r)
		x.disks.SetReadOnly(x.authority.mayWrite())
	})
}
