package ship

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Trouble is what keeps the receiver's site from doing its part, whatever the
// group: that its nodes have no majority, or no room. The sender's operator is told.
type Trouble struct {
	Critical bool   `json:"critical,omitempty"`
	Notice   bool   `json:"notice,omitempty"` // a lasting fact that does not affect health
	Code     string `json:"code"`             // of the reason, as package admin has it
	Text     string `json:"text"`
	Hint     string `json:"hint,omitempty"`
}

// troubled is a Stream that knows of troubles that are its group's alone.
type troubled interface{ Troubles() []Trouble }

// maxTroubles bounds how many are told.
const maxTroubles = 32

// sendTroubles tells the sender what its site suffers from: before the Welcome, which
// may not come for just that, and when it has changed.
func (in *inbound) sendTroubles() error {
	if !in.hello.Troubles || in.hello.Reverse {
		return nil
	}
	var all []Trouble
	if in.r.o.Troubles != nil {
		all = slices.Clone(in.r.o.Troubles())
	}
	if t, ok := in.stream.(troubled); ok {
		all = append(all, t.Troubles()...)
	}
	if in.stream != nil && in.r.o.GroupTroubles != nil {
		all = append(all, in.r.o.GroupTroubles(in.hello.Group)...)
	}
	b, err := json.Marshal(all[:min(len(all), maxTroubles)])
	unchanged := bytes.Equal(b, in.troubles) || len(all) == 0 && in.troubles == nil
	if err != nil || len(b) > maxControl || unchanged {
		return err
	}
	in.troubles = b
	return in.conn.Send(frameTroubles, b)
}

func decodeTroubles(b []byte) ([]Trouble, error) {
	all, err := wire.DecodeJSON[[]Trouble](b)
	return all[:min(len(all), maxTroubles)], err
}

func (s *Sender) noteTroubles(all []Trouble) {
	s.update(func(st *SenderStatus) { st.Troubles = all })
	if s.o.OnTroubles != nil {
		s.o.OnTroubles(all)
	}
}
