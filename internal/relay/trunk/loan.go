package trunk

import (
	"context"
	"encoding/json"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Share is a host's part of the limit of its site's link; see link.Share.
type Share interface {
	Run(ctx context.Context)
	Join()
	Leave()
	Rate() int64
	Bucket() *throttle.Bucket
	String() string
}

const claimTimeout = 3 * time.Second

// loan is the share that the relay borrows for a host, through the trunk.
type loan struct {
	share  Share // nil until the host is under a limit
	asked  uint64
	answer chan []byte // to question number asked
}

// borrow follows the gateway's word on whether a host is under a limit. The caller holds the lock.
func (s *session) borrow(name string, limited bool) {
	n := &s.hosts[name].loan
	if n.share == nil {
		if !limited || s.t.o.NewShare == nil {
			return
		}
		n.share = s.t.o.NewShare(func(ctx context.Context, _ string, q, a any) error { return s.claim(ctx, name, q, a) })
		s.workers.Go(func() { n.share.Run(s.ctx) })
	}
	if limited {
		n.share.Join()
	} else {
		n.share.Leave()
	}
}

func (s *session) claim(ctx context.Context, name string, question, answer any) error {
	body, err := json.Marshal(question)
	if err != nil {
		return err
	}
	got := make(chan []byte, 1)
	s.t.locked(func() {
		n := &s.hosts[name].loan
		n.asked, n.answer = n.asked+1, got
		s.queueControl(frame{frameClaim, append(wire.AppendUvarints(appendSized(nil, name), n.asked), body...)})
	})
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	select {
	case body := <-got:
		return json.Unmarshal(body, answer) // a refusal is empty
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *session) granted(f *wire.Fields) {
	name, number := f.Bytes(f.Int(maxName)), f.Uvarint()
	s.t.mu.Lock()
	defer s.t.mu.Unlock()
	if h := s.hosts[string(name)]; h != nil && h.loan.asked == number && h.loan.answer != nil {
		h.loan.answer <- f.Rest
		h.loan.answer = nil
	}
}

// lend answers a claim: one at a time for each lane, and only for a host whose warrant holds.
func (in *inbound) lend(body []byte) error {
	f := wire.Fields{Rest: body}
	name, number := string(f.Bytes(f.Int(maxName))), f.Uvarint()
	question := string(f.Rest)
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, x := range in.exits {
		if x.host != name || !x.current.shared || x.claiming {
			continue
		}
		x.claiming = true
		in.workers.Go(func() {
			ctx, cancel := context.WithTimeout(in.ctx, claimTimeout)
			defer cancel()
			grant, _ := in.g.o.Borrow(ctx, in.peer.Name, name, []byte(question)) // the loan runs out, and HeldBy says so
			in.locked(func() { x.claiming = false })
			in.write(frame{frameGrant, append(wire.AppendUvarints(appendSized(nil, name), number), grant...)})
		})
		break
	}
	return f.Err()
}
