package crashtest

import (
	"context"
	"math/rand/v2"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
)

// withBacklog scales the backlog down to the writes and journals of this package:
// some of the writes count as large, and a few of them as a burst.
func withBacklog(o blockdev.GroupOptions, rng *rand.Rand, most int64) blockdev.GroupOptions {
	o.BacklogBytes, o.LargeWrite = most>>rng.IntN(6), 512<<rng.IntN(5)
	return o
}

// driveBurst writes some segments full on the first disk, while the second one
// keeps what it has in the backlog, and reads both meanwhile (S4).
func (w *world) driveBurst() error {
	for range 1 + w.rng.IntN(6) {
		for range 8 {
			o := op{kind: redoubt.KindWrite, stamp: w.rng.Uint64(), e: redoubt.Extent{Off: w.rng.Uint64N(128) * redoubt.SectorSize, Len: 64 << 10}}
			if err := w.write(o); err != nil {
				return err
			}
		}
		if w.mode == Recycled {
			if err := w.j.SetApplied(w.acked); err != nil {
				return err
			}
		}
		if err := w.checkDisks(); err != nil {
			return err
		}
	}
	if w.mode == Recycled { // so that it is caught by a reference, not by a replay that begins too late
		return w.g.Drain(context.Background())
	}
	return nil
}
