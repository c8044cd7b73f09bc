package export

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/timeline"
)

// oneNode is a secondary site of one node. It protects the group "g", whose source has shipped an
// empty disk and is gone.
type oneNode struct {
	*testing.T
	m       *Manager
	options Options
	cut     atomic.Bool // production cannot connect to the store
	keys    testKeys    // of the exports
}

func newOneNode(t *testing.T) *oneNode {
	s, dir, log := &oneNode{T: t}, t.TempDir(), slog.New(slog.DiscardHandler)
	ca := filepath.Join(dir, "ca")
	s.check(pki.InitCA(ca, "test", time.Hour))
	issue := func(role pki.Role, name string) *pki.Credentials {
		s.check(pki.Issue(ca, filepath.Join(dir, name), pki.Identity{Role: role, Name: name}, []string{"127.0.0.1"}, time.Hour))
		cred, err := pki.Load(filepath.Join(dir, name))
		s.check(err)
		return cred
	}
	cred, source := issue(pki.RoleTarget, "n1"), issue(pki.RoleSource, "s1")
	mux, err := netmux.Listen("127.0.0.1:0", cred, log)
	s.check(err)
	addr := mux.Addr().String()
	dial := func(ctx context.Context, addr, proto string) (net.Conn, error) {
		return netmux.Dial(ctx, addr, proto, cred, pki.RoleTarget)
	}
	server, pool := rpc.NewServer(log), rpc.NewPool(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, addr, netmux.ProtoPeer) })
	node, err := cluster.Open(cluster.Options{ID: "n1", Advertise: addr, Dir: filepath.Join(dir, "raft"), Bootstrap: []cluster.Peer{{ID: "n1", Addr: addr}}, Dial: dial,
		SetCluster: mux.SetCluster, RaftListener: mux.Listener(netmux.ProtoRaft, pki.RoleTarget), RPC: server, Pool: pool, Logger: log,
		Timeouts: cluster.Timeouts{Heartbeat: 200 * time.Millisecond, Ping: 50 * time.Millisecond}})
	s.check(err)
	store, err := target.Open(target.Options{Node: node, Dir: filepath.Join(dir, "store"), FS: vfs.OS, RPC: server, Pool: pool, Logger: log, LogFileSize: 4 << 20, Tick: 50 * time.Millisecond, ScrubBytes: -1})
	s.check(err)
	receiver := ship.NewReceiver(ship.ReceiverOptions{Sink: store.Sink(), Credentials: cred, Logger: log})
	go func(l net.Listener) { _ = server.Serve(l) }(mux.Listener(netmux.ProtoPeer))
	go func(l net.Listener) { _ = receiver.Serve(l) }(mux.Listener(netmux.ProtoShip))
	run, err := os.MkdirTemp("", "run") // short enough for a socket's name
	s.check(err)
	s.options = Options{ID: "n1", Node: node, Store: store, Dir: filepath.Join(dir, "exports"), RunDir: run, JournalMax: 4 << 20, Keys: &s.keys,
		DialSource: func(context.Context, string) (net.Conn, error) { return nil, redoubt.ErrUnavailable },
		DialTarget: func(ctx context.Context, addr string) (net.Conn, error) {
			if s.cut.Load() {
				return nil, redoubt.ErrUnavailable
			}
			return dial(ctx, addr, netmux.ProtoShip)
		}}
	if encrypted(t) {
		s.keys.current.Store(1)
	}
	s.start()
	t.Cleanup(func() {
		s.stop()
		_, _ = mux.Close(), receiver.Close()
		s.check(errors.Join(store.Close(), node.Close(), os.RemoveAll(run)))
		_, _ = server.Close(), pool.Close()
	})
	s.until("the cluster's name", func() bool { return node.Catalog().Cluster() != "" && len(node.Catalog().Nodes()) == 1 })
	s.protect(filepath.Join(dir, "journal"), addr, source)
	return s
}

func (s *oneNode) protect(dir, addr string, cred *pki.Credentials) {
	j, err := journal.Open(dir, journal.Options{Create: true, MaxBytes: 4 << 20, Start: redoubt.Position{Epoch: 1}})
	s.check(err)
	s.check(j.Append([]redoubt.Write{{Kind: redoubt.KindBaseline}}))
	sender := ship.NewSender(ship.SenderOptions{Journal: j, Cursor: "store", Addrs: func() []string { return []string{addr} },
		Hello: func() ship.Hello {
			return ship.Hello{Group: "g", UUID: "uuid-g", Source: "s1", Disks: []redoubt.Disk{{ID: 1, Name: "d", Size: 1 << 20}}, Lineage: redoubt.Lineage{{Epoch: 1}}, K: 1}
		},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return netmux.Dial(ctx, addr, netmux.ProtoShip, cred, pki.RoleTarget)
		}})
	ctx, cancel := context.WithCancel(s.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = sender.Run(ctx) // it ends with the cancel below
	}()
	s.until("the first point", func() bool { return s.group().State == catalog.StateProtected })
	cancel()
	<-ended
	s.check(j.Close())
}

func (s *oneNode) start() {
	var err error
	s.m, err = Open(s.options)
	s.check(err)
}

func (s *oneNode) stop() {
	if s.m != nil {
		s.check(s.m.Close())
		s.m = nil
	}
}

// restart returns production when it is open again.
func (s *oneNode) restart() *Instance {
	s.stop()
	s.start()
	var p Production
	s.until("production", func() (ok bool) { p, ok = s.m.Production("g"); return ok })
	return p.Instance
}

func (s *oneNode) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *oneNode) until(what string, ok func() bool) {
	s.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.Fatalf("waited in vain for %s", what)
		}
	}
}

func (s *oneNode) group() catalog.Group {
	g, _ := s.options.Node.Catalog().Group("g")
	return g
}

// failOver opens the latest point as production and commits it.
func (s *oneNode) failOver() *Instance {
	s.Helper()
	in, err := s.m.Failover(s.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	if s.group().State == catalog.StateFailoverCommitPending {
		_, err = s.m.Commit(s.Context(), "g", Choices{})
		s.check(err)
	}
	return in
}

// write fills a block of the disk with a letter, and flushes it.
func (s *oneNode) write(in *Instance, block uint64, letter byte) {
	s.Helper()
	v, _ := in.disks.Volume("d")
	s.check(v.Write(bytes.Repeat([]byte{letter}, overlayBlock), block*overlayBlock, true))
}

// store is write, and waits until the write is in the history.
func (s *oneNode) store(in *Instance, block uint64, letter byte) {
	s.Helper()
	s.write(in, block, letter)
	s.until("the commit", func() bool { return s.group().Committed == in.Head() })
}

// expect checks the first blocks of the disk, a letter for each; "." stands for zeros.
func (s *oneNode) expect(in *Instance, want string) {
	s.Helper()
	got := make([]byte, len(want))
	for i := range got {
		s.check(in.disks.ReadCurrent(1, got[i:i+1], uint64(i)*overlayBlock))
	}
	if got = bytes.ReplaceAll(got, []byte{0}, []byte(".")); string(got) != want {
		s.Fatalf("the disk of %s has %s, want %s", in.ID, got, want)
	}
}
