package blockdev

import (
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pojntfx/go-nbd/pkg/protocol"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// device connects as the kernel's device that a process has attached. Each number is another client.
func (sv *served) device(t *testing.T, number int32) *client {
	t.Helper()
	c, err := sv.attach(t, deviceOption{attachedBy: 1<<30 + number})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (sv *served) attach(t *testing.T, o deviceOption) (c *client, err error) {
	c = sv.dial(t)
	c.agreed, err = negotiateQueue(c.nc, "d1", &o)
	return c, err
}

func (c *client) wantWrite(want uint32) {
	c.t.Helper()
	if errno, _ := c.do(0, cmdWrite, 0, 512, make([]byte, 512)); errno != want {
		c.t.Fatalf("a write got error %d, want %d", errno, want)
	}
}

func (c *client) wantReadOnly(want bool) {
	c.t.Helper()
	if got := c.flags&flagReadOnly != 0; got != want {
		c.t.Fatalf("the handshake says read-only: %t, want %t", got, want)
	}
}

func (c *client) disconnect() {
	c.t.Helper()
	c.send(header(0, cmdDisc, 0, 0, 0))
	c.gone()
}

func TestOneWriter(t *testing.T) {
	t.Parallel()
	sv := serve(t, ServerOptions{}, newRig(t, GroupOptions{}, nil, 1<<20))
	first, second := sv.device(t, 1), sv.device(t, 2)
	first.wantWrite(0)
	idle := sv.device(t, 1)
	idle.wantReadOnly(false)
	first.disconnect() // Its client stays the writer.

	second.wantWrite(errPerm)
	for _, typ := range []uint16{cmdTrim, cmdWriteZeroes} {
		if errno, _ := second.do(0, typ, 0, 512, nil); errno != errPerm {
			t.Errorf("command %d got error %d", typ, errno)
		}
	}
	reader := sv.device(t, 3)
	reader.wantReadOnly(true)
	if errno, _ := reader.do(0, cmdRead, 0, 512, nil); errno != 0 {
		t.Errorf("a read got error %d", errno)
	}
	if got := sv.s.WriterConflict(); got.Disk != "d1" || !got.Refused || !sv.log.has("1073741825") || !sv.log.has("1073741826") {
		t.Errorf("the conflict is %+v, or the log does not name both clients", got)
	}

	idle.nc.Close() // as in a crash
	second.wantWrite(errPerm)
	restarted := sv.device(t, 4)
	restarted.wantReadOnly(false)
	restarted.wantWrite(0)
}

func TestSharedDisk(t *testing.T) {
	var shared atomic.Bool
	shared.Store(true)
	sv := serve(t, ServerOptions{Shared: shared.Load}, newRig(t, GroupOptions{}, nil, 1<<20))
	first := sv.device(t, 1)
	first.wantWrite(0)
	second := sv.device(t, 2)
	second.wantReadOnly(false)
	second.wantWrite(0)
	if got := sv.s.WriterConflict(); got.Disk != "" {
		t.Errorf("a shared disk has the conflict %+v", got)
	}
	shared.Store(false)
	sv.mustRestart(t, 2)
	first.wantWrite(0)
	second.wantWrite(0)
	if got := sv.s.WriterConflict(); got.Disk != "d1" || got.Refused {
		t.Errorf("two writers are reported as %+v", got)
	}
}

func TestWriterSurvivesARestart(t *testing.T) {
	t.Parallel()
	sv := serve(t, ServerOptions{}, newRig(t, GroupOptions{}, nil, 1<<20))
	first, second := sv.device(t, 1), sv.device(t, 2)
	first.wantWrite(0)
	sv.mustRestart(t, 2)
	second.wantWrite(errPerm)
	first.disconnect()
	sv.mustRestart(t, 1)
	second.wantWrite(errPerm)
}

func TestUpgradeCutsNoWriterOff(t *testing.T) {
	sv := serve(t, ServerOptions{}, newRig(t, GroupOptions{}, nil, 1<<20))
	first, second := sv.device(t, 1), sv.device(t, 2)
	first.wantWrite(0)
	conns := sv.s.Retire(20 * time.Second)
	for i := range conns {
		conns[i].Claim = nil
	}
	if errs := sv.next(t, conns); len(errs) > 0 {
		t.Fatal(errs)
	}
	first.wantWrite(0)
	second.wantWrite(0)

	sv = serve(t, ServerOptions{}, newRig(t, GroupOptions{}, nil, 1<<20))
	sv.s.ExemptReturningClients()
	sv.device(t, 1).wantWrite(0)
	second = sv.device(t, 2)
	second.wantReadOnly(false)
	second.wantWrite(0)
	if got := sv.s.WriterConflict(); got.Disk != "d1" || got.Refused {
		t.Errorf("two writers are reported as %+v", got)
	}
}

func TestShareIsTheWriter(t *testing.T) {
	t.Parallel()
	d := newMovingDisk(t)
	other := d.nodes["c"].device(t, 1)
	other.wantWrite(0)
	if _, err := d.nodes["b"].attach(t, deviceOption{share: true}); err == nil || !strings.Contains(err.Error(), "on node c") {
		t.Fatalf("a share beside another writer: %v", err)
	}
	other.disconnect()
	share, err := d.nodes["b"].attach(t, deviceOption{share: true})
	d.check(err)
	share.do(0, cmdFlush, 0, 0, nil)
	d.nodes["a"].device(t, 2).wantReadOnly(true)
}

func TestOneWriterAcrossNodes(t *testing.T) {
	t.Parallel()
	d := newMovingDisk(t)
	first, second := d.nodes["b"].device(t, 1), d.nodes["c"].device(t, 2)
	first.wantWrite(0)
	second.wantWrite(errPerm)
	for _, to := range []redoubt.NodeID{"c", "b", "a"} {
		d.move(to)
		second.wantWrite(errPerm)
		first.do(0, cmdFlush, 0, 0, nil)
		d.nodes["a"].device(t, 3).wantReadOnly(true)
	}
	first.wantWrite(0)
}

// A node that was cut off forwards its client again, whose cache another writer has made stale.
func TestReplacedWriterIsRefused(t *testing.T) {
	d := newMovingDisk(t)
	first := d.nodes["b"].device(t, 1)
	first.wantWrite(0)
	d.nodes["b"].SetRoute(Route{Epoch: d.route.Epoch})
	d.until("the end of the forwarded connection", func() bool { return d.route.Server.Conns() == 0 })
	second := d.nodes["c"].device(t, 2)
	second.wantWrite(0)
	second.disconnect()
	d.resume()
	first.wantWrite(errPerm)
}

// A client that reconnects over TCP need not wait for its old connection to time out.
func TestWriterIsItsCertificate(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	sv := serve(t, ServerOptions{}, newRig(t, GroupOptions{}, nil, 1<<20))
	address := sv.serveTLS(t, load(t, ca.issue(pki.RoleSource, "host")), map[string][]string{"d1": {"vm1", "vm2"}})
	connect := func(name string) *client {
		own, c := load(t, ca.issue(pki.RoleClient, name)), dialTCP(t, address)
		c.hello(1)
		if err := c.upgrade(own.ClientTLS("", pki.RoleSource)); err != nil {
			t.Fatal(err)
		}
		c.option(protocol.NEGOTIATION_ID_OPTION_GO, goData("d1"))
		return c
	}
	connect("vm1").wantWrite(0)
	connect("vm1").wantWrite(0)
	connect("vm2").wantWrite(errPerm)
}

// Without --thread, fio forks a process for each job.
func TestForkedJobsAreOneWriter(t *testing.T) {
	needTool(t, "fio", "fio")
	st := newSite(t, 1<<20)
	fio := func() error {
		return exec.Command("fio", "--name=w", "--ioengine=nbd", "--uri="+st.uri(), "--rw=write", "--size=64k", "--numjobs=3", "--thinktime=50ms", "--thinktime_blocks=2").Run()
	}
	if err := fio(); err != nil || st.log.has("another writer") {
		t.Fatalf("fio's jobs are not one client: %v", err)
	}
	st.client(t, "d1").wantWrite(0)
	if fio() == nil {
		t.Error("fio has written beside another process")
	}
}
