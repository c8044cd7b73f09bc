package ship

import (
	"bytes"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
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
