package keyring

import (
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// shareGrace is how long a node may lack the newest key before that counts as a problem. Other nodes
// normally supply it much sooner.
const shareGrace = 5 * time.Second

// Status describes the ring as one node sees it.
type Status struct {
	Exists, Encrypt   bool
	Generations       int
	Current           secret.KeyID
	Recovery, Pending Wrapped // Pending is empty unless a rotation waits for its verification
	Created, Verified time.Time
	Problem           error // why this node lacks the newest key
}

// Status returns the present state.
func (r *Ring) Status() Status {
	s := r.current()
	st := Status{Exists: s.exists(), Encrypt: s.encrypts(), Problem: r.problem(&s)}
	if ring := s.newestRing(); ring != nil {
		st.Generations, st.Current, st.Created, st.Verified = len(ring.IDs), ring.newest(), ring.Created, ring.Verified
		st.Recovery, st.Pending = ring.Recovery, ring.Pending
	}
	return st
}

// Missing returns why the node cannot encrypt although it has to.
func (r *Ring) Missing() error {
	if s := r.current(); s.held == nil && (s.encrypts() || r.o.Expected) {
		return r.problem(&s)
	}
	return nil
}

// Awaited reports whether the node lacks the site's keys, and still expects another node to share them.
func (r *Ring) Awaited() bool {
	s := r.current()
	return s.exists() && s.held == nil && r.problem(&s) == nil
}

func (r *Ring) problem(s *state) error {
	_, lacking := s.held.siteKey(s.newestRing().newest())
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case s.keyFile != nil && (s.exists() || r.o.Expected):
		return s.keyFile
	case lacking == nil || !s.exists():
		r.lackingSince = time.Time{}
	case r.lackingSince.IsZero():
		r.lackingSince = time.Now()
	case time.Since(r.lackingSince) >= shareGrace:
		return &redoubt.Error{Op: "open the key ring with", Object: r.o.KeyFile, Err: fmt.Errorf("the key file is new or wrong, so %w", secret.ErrNoKey), Hint: RecoverHint}
	}
	return nil
}
