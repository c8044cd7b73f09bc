package timeline

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Track says which points of an epoch there are: every LSN from Horizon on,
// and below it those of Points. An epoch without a Track has all of its points.
type Track struct {
	Epoch   redoubt.Epoch `json:"epoch"`
	Horizon redoubt.LSN   `json:"horizon"`
	Points  []Kept        `json:"points,omitempty"` // rising
}

// NoPoint is the horizon of an epoch that has no point yet.
const NoPoint = redoubt.LSN(math.MaxUint64)

// Kept is a point below the horizon.
type Kept struct {
	LSN  redoubt.LSN `json:"lsn"`
	Time int64       `json:"time"` // of the write, Unix nanoseconds
}

// Find returns the place of l among the points below the horizon, and whether it is one.
func (t *Track) Find(l redoubt.LSN) (int, bool) {
	return slices.BinarySearchFunc(t.Points, l, func(k Kept, l redoubt.LSN) int { return cmp.Compare(k.LSN, l) })
}

// Next returns the first point of the track at or after l. Above the horizon
// it is l itself.
func (t *Track) Next(l redoubt.LSN) redoubt.LSN {
	if i, _ := t.Find(l); l < t.Horizon && i < len(t.Points) {
		return t.Points[i].LSN
	}
	return max(l, t.Horizon)
}

// Without returns a copy of the points without those in drop, which is sorted, and with room for
// so many more. rest is the part of drop from the first LSN that is not among them.
func (t *Track) Without(drop []redoubt.LSN, room int) (points []Kept, rest []redoubt.LSN) {
	points, from := make([]Kept, 0, len(t.Points)+room), 0
	for n, l := range drop {
		i, ok := t.Find(l)
		if !ok || i < from {
			return nil, drop[n:]
		}
		points, from = append(points, t.Points[from:i]...), i+1
	}
	return append(points, t.Points[from:]...), nil
}

// Tracks are those of a group, by epoch.
type Tracks []Track

// Of returns the track of an epoch; without one, its horizon is 0.
func (ts Tracks) Of(e redoubt.Epoch) Track {
	for i := range ts {
		if ts[i].Epoch == e {
			return ts[i]
		}
	}
	return Track{Epoch: e}
}

// Has reports whether p, on which something was written, is a point as far as
// retention is concerned.
func (ts Tracks) Has(p redoubt.Position) bool {
	t := ts.Of(p.Epoch)
	if p.LSN >= t.Horizon {
		return true
	}
	_, ok := t.Find(p.LSN)
	return ok
}

// TimeOf returns the time of a point, on which something was written.
func (t *Timeline) TimeOf(p redoubt.Position, w Times) (int64, error) {
	track := t.Tracks.Of(p.Epoch)
	if i, ok := track.Find(p.LSN); ok {
		return track.Points[i].Time, nil
	}
	_, at, _, err := w.LastWrite(p.Epoch, p.LSN, math.MaxInt64)
	return at, err
}

// Mark is a bookmark below the horizon.
type Mark struct {
	Position redoubt.Position `json:"position"`
	Time     int64            `json:"time"`
	Name     string           `json:"name"`
}

// PinKind says who may end a pin.
type PinKind uint8

// The kinds of a Pin.
const (
	PinOperator PinKind = 1 // an operator ends it
	PinHold     PinKind = 2 // no one ends it before its date
	PinExport   PinKind = 3 // of an open test failover; ends with it
)

// String returns the kind's name.
func (k PinKind) String() string {
	switch k {
	case PinOperator:
		return "pin"
	case PinHold:
		return "hold"
	case PinExport:
		return "export"
	}
	return fmt.Sprintf("kind-%d", uint8(k))
}

// Pin keeps one point, whatever the policy says.
type Pin struct {
	Name     string           `json:"name"`
	Kind     PinKind          `json:"kind"`
	Position redoubt.Position `json:"position"`
	Time     int64            `json:"time"`            // of the write, Unix nanoseconds
	Until    int64            `json:"until,omitempty"` // Unix nanoseconds by retention's clock; 0: no end
	By       string           `json:"by,omitempty"`
}

// Over reports whether the pin has ended at the time now of retention's clock.
func (p *Pin) Over(now int64) bool { return p.Until != 0 && p.Until <= now }
