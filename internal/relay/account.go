package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/relay/spool"
	"github.com/redoubt-dr/redoubt/internal/relay/trunk"
	"github.com/redoubt-dr/redoubt/ship"
)

// key names an account. The host is that of the certificate, so none reaches another's.
type key struct {
	host string
	ship.Account
}

func (k key) String() string { return k.host + "/" + string(k.Group) }

func (k key) folder() string { return fmt.Sprintf("%s+%s+%d+%s", k.host, k.Group, k.Epoch, k.UUID) }

func (k key) check() error {
	return errors.Join(redoubt.ValidName("host", k.host), redoubt.ValidName("group", string(k.Group)), redoubt.ValidName("UUID", k.UUID))
}

func parseKey(folder string) (k key, ok bool) {
	_, err := fmt.Sscan(strings.ReplaceAll(folder, "+", " "), &k.host, &k.Group, &k.Epoch, &k.UUID)
	return k, err == nil && k.check() == nil && k.folder() == folder
}

// account is a spool, with the host that fills it and the lane that empties it.
type account struct {
	key
	r     *Relay
	spool *spool.Spool
	usage *usage          // of its host
	ctx   context.Context // ends when the account is closed
	close context.CancelFunc
	seat  chan struct{} // has an element while a host is connected, or the account is being closed

	trimming sync.Mutex // what was known before a run began is not applied to it

	work  bell.Bell // for forward: there may be more to do
	retry bell.Bell // for forward: a refusal may be over
	news  bell.Bell // for the host

	state  state
	recent recent // belongs to keepTidy
}

// state is what changes of an account.
type state struct {
	hangUp context.CancelCauseFunc // nil: the host is not connected
	terms  ship.Terms
	begun  bool // a run has, since the account was opened
	full   bool

	committed, whole redoubt.LSN
	lane             *trunk.Lane
	laneRun          ship.Run
	refusal          error
	stranded         bool
	damaged          bool // since the last run began

	size           int64 // as the relay's usage has it
	received, sent int64
}

func (s state) connected() bool { return s.hangUp != nil }

// learn notes how far the secondary is.
func (s *state) learn(committed, whole redoubt.LSN) {
	if committed > s.committed {
		s.committed, s.refusal = committed, nil
	}
	s.whole = min(max(s.whole, whole), s.committed)
}

// maxAccounts is for one host.
const maxAccounts = 4096

// account finds or opens one.
func (r *Relay) account(k key) (a *account, err error) {
	if r.locked(func() { a = r.accounts[k] }); a != nil {
		return a, nil
	}
	a = &account{key: k, r: r, seat: make(chan struct{}, 1), work: bell.New(), retry: bell.New(), news: bell.New()}
	a.spool, err = spool.Open(spool.Options{FS: r.o.FS, Dir: filepath.Join(r.o.Dir, k.folder()), FileSize: r.fileSize(), Lost: a.damaged})
	if err != nil {
		return nil, err
	}
	a.state.committed = a.spool.Trimmed()

	r.mu.Lock()
	defer r.mu.Unlock()
	if other := r.accounts[k]; other != nil {
		return other, nil
	}
	if r.hosts[k.host] == nil {
		r.hosts[k.host] = &usage{}
	}
	if a.usage = r.hosts[k.host]; a.usage.accounts >= maxAccounts {
		return nil, &redoubt.Error{Op: "open the spool of", Object: k.String(), Err: fmt.Errorf("the host already has %d spools at this relay, which is the limit: %w", maxAccounts, redoubt.ErrDenied),
			Hint: "on the relay, run redoubt relay remove to delete the spools (queued writes) that can no longer be delivered"}
	}
	a.ctx, a.close = context.WithCancel(r.ctx)
	r.accounts[k] = a
	a.usage.accounts++
	a.recount()
	r.workers.Go(a.forward)
	return a, nil
}

func (a *account) snapshot() (s state) {
	a.r.locked(func() { s = a.state })
	return s
}

// change calls fn under the lock, and wakes all who look at the state.
func (a *account) change(fn func(*state)) {
	a.r.locked(func() {
		before := a.state.committed
		if fn(&a.state); a.state.committed > before && a.r.freed != nil {
			a.r.untidy.Ring()
		}
	})
	a.work.Ring()
	a.news.Ring()
}

// hear takes the host's terms.
func (a *account) hear(t ship.Terms) {
	var was state
	a.change(func(s *state) {
		was, s.terms = *s, t
		s.learn(t.Committed, t.Whole)
	})
	if was.lane != nil && (t.Standby || was.laneRun < t.Void) {
		was.lane.Close()
	}
	if was.lane == nil && t.Committed > was.committed {
		if next, _ := a.spool.Next(t.Committed); next == t.Committed+1 { // another way has filled a hole
			a.retry.Ring()
		}
	}
	if t.Urgent != was.terms.Urgent || t.Standby != was.terms.Standby || t.Void != was.terms.Void {
		a.retry.Ring()
		a.r.untidy.Ring()
	}
}

// holding returns what the host is told.
func (a *account) holding() (h ship.Holding) {
	held := a.spool.Held() // before the state: what is trimmed meanwhile is committed
	st := a.snapshot()
	h.Committed, h.Full = st.committed, st.full
	for _, s := range held {
		if h.Last == 0 || s.First != h.Last+1 {
			if h.First = s.First; h.Last <= st.committed { // a hole that delivery has reached must show
				h.Oldest = s.First
			}
		}
		h.Last, h.Run = s.Last, ship.Run(s.Run)
	}
	a.r.locked(func() { h.Lost = a.r.lostLately() && (st.damaged || !st.begun && h.Last == 0) })
	if st.lane != nil {
		h.HeldBy = st.lane.Status().HeldBy
	}
	stuck := cmp.Or(a.r.o.Trunk.Status().Err, st.refusal)
	if stuck != nil {
		h.Stuck = redoubt.Clip(stuck.Error(), maxText)
	}
	return h
}

func (a *account) warn(msg string, err error) {
	a.r.causes.Warn(a.r.o.Logger, time.Now(), msg, msg, "host", a.host, "group", a.Group, "err", err, "hint", redoubt.Hint(err))
}
