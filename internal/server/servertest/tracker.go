package servertest

import (
	"crypto/rand"
	"maps"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// tracker implements server.Tracker.
type tracker struct {
	*Computer
	session           string
	names, devices    map[string]string // of the followed disks, each by the other
	inFlight          map[block]int
	written, retained map[block]bool
	mark              uint64
}

// OpenTracker implements agent.Computer.
func (c *Computer) OpenTracker() (server.Tracker, error) { return &c.tracker, nil }

// LoseTrack forgets the tracked writes, and begins a new session.
func (c *Computer) LoseTrack() {
	defer c.lock()()
	t := &c.tracker
	t.session, t.written, t.retained, t.mark = rand.Text(), map[block]bool{}, map[block]bool{}, 0
}

func (t *tracker) Follow(disks []server.Disk) error {
	defer t.lock()()
	t.names, t.devices = map[string]string{}, map[string]string{}
	for _, d := range disks {
		t.names[d.Device], t.devices[d.Name] = d.Name, d.Device
	}
	return nil
}

func (t *tracker) Session(string) (string, error) {
	defer t.lock()()
	return t.session, nil
}

func (t *tracker) Changed() bool {
	defer t.lock()()
	return len(t.written) > 0
}

func (b block) extent() redoubt.Extent {
	return redoubt.Extent{Off: b.number * blockSize, Len: blockSize}
}

func (t *tracker) Begin(fn func(string, redoubt.Extent)) error {
	defer t.lock()()
	for b := range t.written {
		fn(t.names[b.disk], b.extent())
	}
	maps.Copy(t.retained, t.written)
	clear(t.written)
	return nil
}

func (t *tracker) Disturbed(disk string, e redoubt.Extent, fn func(redoubt.Extent)) {
	defer t.lock()()
	for b := (block{t.devices[disk], e.Off / blockSize}); b.extent().Off < e.End(); b.number++ {
		if t.inFlight[b] > 0 || t.written[b] {
			fn(b.extent())
		}
	}
}

func (t *tracker) Retained(fn func(string, redoubt.Extent)) uint64 {
	defer t.lock()()
	for b := range t.retained {
		fn(t.names[b.disk], b.extent())
	}
	return t.mark
}

func (t *tracker) Release(mark uint64) {
	defer t.lock()()
	t.mark = mark
	clear(t.retained)
}
