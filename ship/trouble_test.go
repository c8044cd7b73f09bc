package ship

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// A source hears what its secondary suffers from while nothing is written, and also
// if there is no stream for just that; and that it is over.
func TestTroublesAreTold(t *testing.T) {
	w := newWorld(t)
	var now atomic.Pointer[[]Trouble]
	now.Store(&[]Trouble{{Critical: true, Code: "no-majority", Text: "alone"}})
	w.troubles = func() []Trouble { return *now.Load() }
	rec := newRecorder(t)
	rec.refuse = redoubt.ErrUnavailable
	addr := w.receive(rec, "n1")

	s, stop := w.run(w.options(w.journal(redoubt.Position{Epoch: 1}), addr))
	defer func() { _ = stop() }()
	says := func(code string) func() bool {
		return func() bool {
			all := s.Status().Troubles
			return len(all) == 0 && code == "" || len(all) == 1 && all[0].Code == code
		}
	}
	await(t, "the trouble instead of a welcome", says("no-majority"))
	rec.change(func() { rec.refuse = nil })
	now.Store(&[]Trouble{})
	await(t, "a stream", func() bool { return s.Status().Connected })
	await(t, "its end", says(""))
	now.Store(&[]Trouble{{Code: "no-room", Text: "full"}})
	await(t, "news on an idle stream", says("no-room"))
	now.Store(&[]Trouble{})
	await(t, "the end of that", says(""))

	// A sender of an earlier version gets no frame that it does not know.
	now.Store(&[]Trouble{{Code: "no-room", Text: "full"}})
	old := w.script(addr, w.cred(pki.RoleSource, "host1"))
	h := hello()
	h.Probe = true
	if typ, _ := old.hello(h); typ != frameWelcome {
		t.Errorf("answer %d", typ)
	}
	_ = old.conn.SetReadDeadline(time.Now())
}
