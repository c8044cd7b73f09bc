package ship

import (
	"cmp"
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// Life is one start of a source's journal. A host that was copied, or put back to
// an earlier state of itself, has the certificate and the journal of the one that
// goes on; it is told apart by its life, and by where that has begun.
type Life struct {
	ID string `json:"id"` // random, durable before it is told
	// Sent: nothing after it has left this host for the receiver.
	Sent redoubt.LSN `json:"sent"`
	// Before are the lives that this one goes on from, oldest first.
	Before []PastLife `json:"before,omitempty"`
}

// PastLife is one that is over.
type PastLife struct {
	ID string `json:"id"`
	// Until is where the journal ended when the next life began: nothing after it
	// has ever left the host in this one.
	Until redoubt.LSN `json:"until"`
}

// MaxPastLives is how many of them a Hello tells.
const MaxPastLives = 64

func (l *Life) check() error {
	if l == nil {
		return nil
	}
	bad := !between(len(l.ID), 1, maxLife) || len(l.Before) > MaxPastLives
	for _, p := range l.Before {
		bad = bad || !between(len(p.ID), 1, maxLife) || p.ID == l.ID
	}
	if bad {
		return fmt.Errorf("the host sent a malformed ID for detecting cloned hosts (either the current ID %.20q or its list of %d earlier IDs): %w", l.ID, len(l.Before), redoubt.ErrInvalid)
	}
	return nil
}

// sentBy returns the last LSN that may have left the host in the life of that name; 0 if it is none of l's.
func (l *Life) sentBy(id string) redoubt.LSN {
	if id == l.ID {
		return l.Sent
	}
	for _, p := range l.Before {
		if p.ID == id {
			return p.Until
		}
	}
	return 0
}

// maxLife bounds the name of a life, in bytes.
const maxLife = 64

// Speaker is a host that speaks as a source.
type Speaker struct {
	Addr string `json:"addr"`
	Life string `json:"life"`
}

// String returns its address and its life, which tells apart two behind one address.
func (s Speaker) String() string {
	return fmt.Sprintf("%s (incarnation %s)", cmp.Or(s.Addr, "an unknown address"), s.Life)
}

// Second says that two hosts speak as the same source.
type Second struct {
	Source  string  `json:"source"`
	Refused bool    `json:"refused,omitempty"` // it is Here that nothing is taken of, not Other
	Here    Speaker `json:"here"`              // who is told this
	Other   Speaker `json:"other"`
	Since   int64   `json:"since"` // Unix nanoseconds
}

// Text says it in words.
func (s *Second) Text() string {
	second, right := s.Other, s.Here
	if s.Refused {
		second, right = s.Here, s.Other
	}
	return fmt.Sprintf("a second host uses the identity %s, from %s; its writes are refused, and the secondary site continues to replicate from %s", s.Source, second, right)
}

// Hint says what ends it.
func (s *Second) Hint(group redoubt.GroupID) string {
	second := s.Other
	if s.Refused {
		second = s.Here
	}
	return fmt.Sprintf("stop redoubtd on the cloned host, or give the clone its own name, certificate and data_dir; if %s is the real host, run at the secondary site: redoubt resync %s --host %s", second, group, second.Life)
}

// Refused reports whether another host has the place of the one that is told w.
func (w *Welcome) Refused() bool { return w.Second != nil && w.Second.Refused }

// RefusedError is why a host that is told w ships nothing.
func (w *Welcome) RefusedError(op string, group redoubt.GroupID) error {
	return &redoubt.Error{Op: op, Object: string(group), Err: fmt.Errorf("%s: %w", w.Second.Text(), redoubt.ErrDenied), Hint: w.Second.Hint(group)}
}
