package ship

import (
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Delays say why the receiver has less than it could. A Stream that has the
// method Delayed(Delays) hears of each change.
type Delays struct {
	FirstCopy string `json:"first_copy,omitempty"` // what the first copy waits for, such as "for a seed"
	Limit     string `json:"limit,omitempty"`      // which limit holds deltas back
	Adding    uint32 `json:"adding,omitempty"`     // so many disks are copied, and in no point yet
	Scan      Scan   `json:"scan,omitzero"`
}

// Scan is the progress of a comparison or copy of a captured machine's disks. It is zero if there is none.
type Scan struct {
	Done      uint64        `json:"done"` // bytes, including holes
	Total     uint64        `json:"total"`
	Remaining time.Duration `json:"remaining,omitempty"` // 0: not known
}

// sendDelays tells the receiver if they have changed.
func (x *session) sendDelays() error {
	if x.s.o.Delays == nil {
		return nil
	}
	d := x.s.o.Delays()
	if d == x.delays {
		return nil
	}
	body, err := encodeJSON(d)
	if err != nil {
		return err
	}
	x.delays = d
	return x.write(frameDelays, body)
}

func (in *inbound) takeDelays(body []byte) error {
	d, err := wire.DecodeJSON[Delays](body)
	if st, ok := in.stream.(interface{ Delayed(Delays) }); ok && err == nil {
		st.Delayed(Delays{redoubt.Clip(d.FirstCopy, maxText), redoubt.Clip(d.Limit, maxText), d.Adding, d.Scan})
	}
	return err
}

// copiedLater reports whether w need not be shipped: it is in no point, and the first copy
// will read what it has left on the disk.
func (x *session) copiedLater(w *redoubt.Write) bool {
	return !x.points && onDisk(w.Kind) && x.s.beforeCopy()
}

// beforeCopy reports whether the first copy has yet to begin.
func (s *Sender) beforeCopy() bool { return s.o.BeforeCopy != nil && s.o.BeforeCopy() }
