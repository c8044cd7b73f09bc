// Package follow is a host's side of site policies: it fetches those that can match the
// host, keeps them for a start without the secondary site, has the groups go by them, and
// reports what came of it.
package follow

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/policy"
)

// Options of a Follower. All are required; Open calls none of the functions.
type Options struct {
	FS  vfs.FS
	Dir string // the daemon's data_dir
	// Call asks any node of the secondary site, as rpc.Any does.
	Call func(ctx context.Context, method string, question, answer any) error
	// Apply has the groups go by a Set. What fails is for Groups to tell.
	Apply  func(policy.Set)
	Groups func() map[string]policy.Group
	Logger *slog.Logger
}

// Follower keeps a host in step with the site. Its methods may be called concurrently.
type Follower struct {
	o    Options
	wake bell.Bell

	turn    chan struct{} // held for an exchange with the site, and for these:
	digest  string        // that the site answered last
	unsaved bool

	mu      sync.Mutex
	edition policy.Edition
	heard   bool          // the edition is a site's
	fetched chan struct{} // closed at the end of Run's next attempt; nil while they succeed
}

// Open begins with the policies that the host has kept. If they are damaged it says so and
// begins without: the disks must be served.
func Open(o Options) *Follower {
	e, err := Load(o.FS, o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Logger.Error("cannot read the saved site policies; starting the groups without them", "err", err, "hint", redoubt.Hint(err))
	}
	return &Follower{o: o, edition: e, heard: err == nil, wake: bell.New(), turn: make(chan struct{}, 1), fetched: make(chan struct{})}
}

// Set returns the host's policies, and whether it has ever got them from a site.
func (f *Follower) Set() (s policy.Set, heard bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.edition.Set, f.heard
}

// Fetch applies all that the site had agreed on before the call.
func (f *Follower) Fetch(ctx context.Context) error {
	_, err := f.fetch(ctx, true)
	return err
}

// Preview asks the site how other labels would weaken a group's protection. It does not ask a site
// that is away, and ignores errors: the site holds such a change back in any case.
func (f *Follower) Preview(ctx context.Context, q policy.Relabelling) (clauses []string) {
	f.mu.Lock()
	worthAsking := f.fetched == nil && f.edition.Used
	f.mu.Unlock()
	if worthAsking {
		_ = f.o.Call(ctx, policy.MethodPreview, q, &clauses)
	}
	return clauses
}

// fetch is Fetch; unless sure is set, a node that lags may say that nothing has changed.
func (f *Follower) fetch(ctx context.Context, sure bool) (a policy.Answer, _ error) {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return a, ctx.Err()
	}
	q := policy.Question{Have: f.digest}
	if sure {
		q.Have = ""
	}
	if err := f.o.Call(ctx, policy.MethodFetch, q, &a); err != nil {
		return a, err
	}
	if a.Edition != nil && a.Digest != f.digest {
		f.take(*a.Edition)
	} else if f.unsaved {
		f.keep(f.edition)
	}
	f.digest = a.Digest
	return a, nil
}

// take makes an edition durable, then applies it.
func (f *Follower) take(e policy.Edition) {
	before := f.edition
	switch {
	case f.heard && policy.Digest(e) == policy.Digest(before):
		return
	case len(before.Policies) > 0 && !e.Used:
		f.o.Logger.Warn("the secondary site has lost its policies, or was reinstalled; this host keeps its current policies", "hint", "restore the policies on a secondary node with: redoubt policy put FILE")
		return
	}
	f.keep(e)
	if len(before.Policies)+len(e.Policies) > 0 {
		f.o.Apply(e.Set)
		f.o.Logger.Info("site policies have changed", "policies", len(e.Policies), "labels", e.Host.String())
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.edition, f.heard = e, true
}

// keep does not stand in the way of a policy: it may be the one that makes room.
func (f *Follower) keep(e policy.Edition) {
	err := save(f.o.FS, f.o.Dir, e)
	if err != nil && !f.unsaved && e.Used {
		f.o.Logger.Error("site policies are applied, but cannot be saved for the next start; will retry", "err", err)
	}
	f.unsaved = err != nil
}

// The times between two questions to the site.
const (
	interval     = 2 * time.Second
	whileAway    = 10 * time.Second // at most
	whileRefused = 10 * time.Minute // at most: the site logs each attempt
)

// Run follows the site until ctx is done. That the site is away is for shipping to say.
func (f *Follower) Run(ctx context.Context) {
	r := reporter{o: f.o}
	for pause := interval; ctx.Err() == nil; {
		a, err := f.fetch(ctx, false)
		f.attempted(err)
		switch {
		case err == nil:
			pause = interval
			r.tell(ctx, a)
		case errors.Is(err, redoubt.ErrDenied), errors.Is(err, pki.ErrNoProtocol):
			pause = min(4*pause, whileRefused)
		default:
			pause = min(pause+time.Second, whileAway)
		}
		select {
		case <-time.After(uptime.UntilTick(pause)):
		case <-f.wake:
		case <-ctx.Done():
		}
	}
}

func (f *Follower) attempted(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fetched != nil {
		close(f.fetched)
	}
	if f.fetched = nil; err != nil {
		f.fetched = make(chan struct{})
		f.o.Logger.Debug("cannot fetch the site policies", "err", err)
	}
}

// Contact is for when a group has reached the site: if Run has not, it tries again now. A
// host that has never had its policies waits for that attempt, or until ctx is done: a
// group's first contact fixes its redundancy.
func (f *Follower) Contact(ctx context.Context) {
	f.mu.Lock()
	fetched, heard := f.fetched, f.heard
	f.mu.Unlock()
	if fetched == nil {
		return
	}
	f.wake.Ring()
	if !heard {
		select {
		case <-fetched:
		case <-ctx.Done():
		}
	}
}
