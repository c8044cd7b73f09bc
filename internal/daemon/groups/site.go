package groups

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
)

// How often the host sends its groups to the secondary site if nothing changes here.
const (
	syncPause       = time.Second // between any two attempts
	syncWhileActive = 10 * time.Second
	syncWhileIdle   = 10 * time.Minute
	// siteTimeout is how long a command waits for the site.
	siteTimeout = 3 * time.Second
)

// siteCopy is the Registry's side of the copy that the secondary site keeps of its groups.
// None of it needs the Registry's lock.
type siteCopy struct {
	call    rpc.CallFunc  // nil: there is no site
	changed bell.Bell     // rung when specs changes
	turn    chan struct{} // holds a value while specs is sent
	specs   atomic.Pointer[map[string]groupspec.Spec]
	waiting atomic.Pointer[[]groupspec.Waiting]
}

func newSiteCopy() *siteCopy {
	return &siteCopy{changed: bell.New(), turn: make(chan struct{}, 1)}
}

// publish notes the records that are to be sent next.
func (s *siteCopy) publish(records []record) {
	specs := map[string]groupspec.Spec{}
	for _, rec := range records {
		if rec.Purge {
			continue
		}
		spec := groupspec.Spec{Labels: rec.Labels, Settings: rec.Settings}
		for _, d := range rec.Disks {
			spec.Disks = append(spec.Disks, groupspec.Disk{Name: d.Name, Path: d.Path, Format: d.Format})
		}
		specs[rec.Name] = spec
	}
	s.specs.Store(&specs)
	s.changed.Ring()
}

// UseSite gives the Registry a way to the secondary site. Call it before any command.
func (r *Registry) UseSite(call rpc.CallFunc) { r.site.call = call }

// RunSync keeps the site's copy of the groups up to date until ctx is done.
func (r *Registry) RunSync(ctx context.Context) {
	for retry, warned := syncPause, false; ctx.Err() == nil; {
		select {
		case <-r.site.changed:
		default:
		}
		again, err := r.site.sync(ctx)
		next := syncWhileIdle
		switch {
		case errors.Is(err, redoubt.ErrInvalid):
			if !warned {
				r.at.Logger.Warn("the secondary site refused to store the settings of this host's groups, so they cannot be restored on a replacement host", "err", err)
			}
			warned = true
		case errors.Is(err, redoubt.ErrDenied), errors.Is(err, pki.ErrNoProtocol):
			retry = min(4*retry, syncWhileIdle)
			next = retry
		case err != nil || again:
			retry = min(2*retry, syncWhileActive)
			next = retry
		case len(r.Waiting()) > 0:
			retry, next = syncPause, syncWhileActive
		default:
			retry = syncPause
		}
		if uptime.Sleep(ctx, syncPause) != nil {
			return
		}
		select {
		case <-time.After(next - syncPause):
		case <-r.site.changed:
		case <-ctx.Done():
		}
	}
}

// Sync sends the groups to the site now, and learns which ones wait for this host.
func (r *Registry) Sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	_, err := r.site.sync(ctx)
	return err
}

func (s *siteCopy) sync(ctx context.Context) (again bool, _ error) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	var answer groupspec.Stored
	if err := s.call(ctx, groupspec.MethodStore, s.specs.Load(), &answer); err != nil {
		return false, err
	}
	s.waiting.Store(&answer.Waiting)
	return answer.Again, nil
}

// Waiting returns the groups that the site protects for this host and that the host does not
// have, as the site last reported them. It does not wait for a change.
func (r *Registry) Waiting() []groupspec.Waiting {
	waiting := r.site.waiting.Load()
	if waiting == nil {
		return nil
	}
	have := *r.site.specs.Load()
	return slices.DeleteFunc(slices.Clone(*waiting), func(w groupspec.Waiting) bool {
		_, ok := have[w.Name]
		return ok
	})
}

// findWaiting asks the site whether a group waits for this host. If the site does not answer,
// it returns the error together with what Waiting has.
func (r *Registry) findWaiting(ctx context.Context, name string) (w *groupspec.Waiting, err error) {
	if r.site.call == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	if err = r.site.call(ctx, groupspec.MethodFind, name, &w); err == nil {
		return w, nil
	}
	for _, known := range r.Waiting() {
		if known.Name == name {
			return &known, err
		}
	}
	return nil, err
}
