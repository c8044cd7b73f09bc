package ship

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// A source whose group is not known asks every second, for as long as it is there: the
// log tells it once a minute.
func TestRefusedSenderIsLoggedOnce(t *testing.T) {
	w := newWorld(t)
	log := &endings{}
	w.log = slog.New(slog.NewTextHandler(log, nil))
	rec := newRecorder(t)
	rec.refuse = redoubt.ErrNotFound
	addr := w.receive(rec, "n1")
	for _, name := range []string{"web1", "web1", "web1", "web2"} {
		h := Hello{Group: "shop", UUID: "u", Source: name, Probe: true, Epoch: 1, Lineage: redoubt.Lineage{{Epoch: 1}}}
		if typ, _ := w.script(addr, w.cred(pki.RoleSource, name)).hello(h); typ != frameError {
			t.Fatalf("frame %d", typ)
		}
	}
	if n := log.Load(); n != 2 {
		t.Errorf("%d lines for two senders", n)
	}
}

// A sender that is stopped while it connects is no failure. Its kernel resets the
// connection if the receiver's greeting is still unread.
func TestSenderThatLeavesBeforeItsHelloIsNotLogged(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, c := range []struct{ greets, resets bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		sender, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
		if err == nil && c.greets {
			err = wire.WritePreface(sender, tag())
		}
		if err == nil && c.resets {
			err = sender.SetLinger(0)
		}
		conn, acceptErr := l.Accept()
		if err := errors.Join(err, acceptErr, sender.Close()); err != nil {
			t.Fatal(err)
		}
		log := &endings{}
		NewReceiver(ReceiverOptions{Logger: slog.New(slog.NewTextHandler(log, nil))}).serve(conn, pki.Identity{})
		if log.Load() != 0 {
			t.Errorf("%+v: the receiver logged a failure", c)
		}
	}
}

// endings counts the lines of streams that ended.
type endings struct{ atomic.Int32 }

func (e *endings) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("incoming replication connection failed")) {
		e.Add(1)
	}
	return len(b), nil
}

func TestSenderLearnsOfTheReceiversDiskError(t *testing.T) {
	w, rec := newWorld(t), newRecorder(t)
	rec.refuse = &os.PathError{Op: "write", Path: "branch", Err: syscall.ENOSPC}
	h := Hello{Group: "shop", UUID: "u", Source: "web1", Epoch: 1, Probe: true, Lineage: redoubt.Lineage{{Epoch: 1}}}
	typ, body := w.script(w.receive(rec, "n1"), w.cred(pki.RoleSource, "web1")).hello(h)
	if typ != frameError || !strings.Contains(string(body), "no space left on device") {
		t.Errorf("the sender received frame %d: %q", typ, body)
	}
}
