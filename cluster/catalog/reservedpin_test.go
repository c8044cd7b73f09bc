package catalog

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestReservedPins(t *testing.T) {
	m := newMachine(t, 3)
	g := m.protected("g")
	pin := func(i int, kind timeline.PinKind) SetPin {
		return SetPin{Group: "g", Pin: timeline.Pin{Name: fmt.Sprint("p", i), Kind: kind, Position: g.Committed, Until: 1 << 62}}
	}
	full := *m.s.retention("g")
	for i := range MaxPins {
		p := pin(1000+i, timeline.PinHold)
		full.Pins = append(full.Pins, p.Pin)
	}
	m.s.retain["g"] = &full
	m.refused(pin(0, timeline.PinExport), redoubt.ErrInvalid) // as on older nodes
	m.refused(SetReservedPin(pin(0, timeline.PinHold)), redoubt.ErrInvalid)
	m.must(SetReservedPin(pin(0, timeline.PinExport)))
	m.must(pin(0, timeline.PinExport)) // after a restart
	m.refused(pin(1, timeline.PinHold), redoubt.ErrInvalid)
	if _, err := readSnapshot(bytes.NewReader(m.image())); err != nil {
		t.Fatal(err)
	}
}
