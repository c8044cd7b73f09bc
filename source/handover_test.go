package source

import (
	"sync/atomic"
	"testing"
)

// The modes have ended when clients are handed over, and they write on until then.
func TestAFullJournalCostsNoClientItsConnection(t *testing.T) {
	cfg := nbdConfig(t, "")
	cfg.Groups[0].Track = true
	h, g := openOne(t, cfg)
	c, err := g.client(t, "d1")
	if err != nil {
		t.Fatal(err)
	}
	var enough atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for !enough.Load() {
			if errno, err := c.write(); errno != 0 || err != nil {
				t.Errorf("errno %d, %v", errno, err)
				return
			}
		}
	}()
	eventually(t, "a write that waits for room", func() bool {
		st := g.journal.Stats()
		return int64(st.Segments)*st.SegmentSize >= st.MaxBytes && g.disks.Stats().Waiting > 0
	})
	enough.Store(true)
	conns, err := h.HandOver()
	if err != nil || len(conns) != 1 {
		t.Errorf("%d connections are handed over, %v", len(conns), err)
	}
	h, _ = openOne(t, cfg)
	defer h.Close()
	h.Adopt(conns)
	<-done
	c.mustWrite("after the restart")
}
