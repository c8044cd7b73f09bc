package daemon

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/handover"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
)

func TestShutdownLimits(t *testing.T) {
	hung := func() []string { return []string{"one wait"} }
	slow := func() []string { return []string{time.Now().Truncate(stallLimit / 2).String()} }
	for name, c := range map[string]struct {
		waits func() []string
		start func(shutdown)
		want  time.Duration
	}{
		"running":     {hung, func(shutdown) {}, time.Hour},
		"hung disk":   {hung, func(s shutdown) { s.begin() }, stallLimit},
		"slow disk":   {slow, func(s shutdown) { s.begin() }, stopLimit},
		"fatal error": {slow, func(s shutdown) { s.fail(redoubt.ErrFailed) }, fatalLimit},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			s, began := newShutdown(t.Context()), time.Now()
			c.start(s)
			if err := s.overdue(ctx, c.waits); time.Since(began) != c.want || (err == nil) != (c.want == time.Hour) {
				t.Errorf("%s: got %v after %v, want %v", name, err, time.Since(began), c.want)
			}
		})
	}
}

func TestFatalErrorClosesTheNetworkFirst(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	port, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	member := &setup.Member{Name: "t1", Role: pki.RoleTarget, Listen: port.Addr().String(), RunDir: dir, DataDir: dir + "/data", Identity: dir + "/id", ConfigPath: dir + "/config"}
	check(member.Prepare(enrol.Token{}))
	check(member.CreateSite(""))
	cfg, err := member.WriteConfig()
	check(err)
	ready, ended := make(chan struct{}), make(chan error, 1)
	p := &Process{machine: thisMachine(), end: t.Context()}
	p.machine.StateDir, p.machine.ShardFileSize = dir, 1<<20
	p.machine.ListenTCP = func(string) (net.Listener, error) { return port, nil }
	p.machine.rescue = func(context.Context, *sourceRole) { // The first step of the shutdown waits for this.
		close(ready)
		<-t.Context().Done()
	}
	n := newNode(p, cfg, log, &handover.Inherited{})
	go func() { ended <- n.run(p, &handover.Inherited{}) }()
	select {
	case <-ready:
	case err := <-ended:
		t.Fatal(err)
	}
	t.Cleanup(func() { t.Log("the daemon ended with:", <-ended) })

	cred, err := pki.Load(cfg.Identity)
	check(err)
	peer, err := netmux.Listen("127.0.0.1:0", cred, log)
	check(err)
	defer peer.Close()
	listener := peer.Listener(netmux.ProtoSite)
	_, err = n.dial(netmux.ProtoSite)(t.Context(), peer.Addr().String())
	check(err)
	outgoing, err := listener.Accept()
	check(err)
	incoming, err := netmux.Dial(t.Context(), cfg.Listen, netmux.ProtoSite, cred)
	check(err)
	defer incoming.Close()

	n.onFatal(redoubt.ErrFailed)
	if _, err := n.dial(netmux.ProtoSite)(t.Context(), peer.Addr().String()); !errors.Is(err, errOffline) {
		t.Fatalf("a new connection gave %v", err)
	}
	for _, c := range []net.Conn{outgoing, incoming} {
		check(c.SetDeadline(time.Now().Add(time.Minute)))
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("a connection stays open")
		}
	}
}
