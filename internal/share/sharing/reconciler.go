package sharing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
)

const (
	syncInterval = 2 * time.Second
	pollInterval = 100 * time.Millisecond
	// agentWait is how long the agent may take to apply a list and to read the sessions.
	agentWait = time.Second
	// withdrawTimeout is how long a fence waits for initiators to be logged out.
	withdrawTimeout = 10 * time.Second
	// retryTimeout is how long a failover waits for the agent to retry a share that has failed.
	retryTimeout = 10 * time.Second
	// StartTimeout is how long a command waits for a share to start or to be removed.
	StartTimeout = time.Minute
)

// Options are what a Host and a Site need. All but Agent are required.
type Options struct {
	Agent     string // the agent's socket
	RunDir    string // where the NBD sockets are; it also identifies the list at the agent
	Name      string // of this daemon
	Advertise string // the HOST:PORT at which other daemons reach it
	Logger    *slog.Logger
}

// An exportKey names a set of open disks: a group's production, or one of its test failovers.
type exportKey struct {
	group redoubt.GroupID
	test  string // empty for production
}

// A lun is one generation of a disk that this daemon shares.
type lun struct {
	exportKey
	settings *settings
	share    agent.Share
	report   report
}

// newLUN returns the share of a disk. pinned is its NBD export name with the generation.
func (o Options) newLUN(key exportKey, s *settings, secret, socket, pinned string, size uint64, target, serial string) lun {
	listen, address := s.portal(o.Name, o.Advertise)
	l := lun{exportKey: key, settings: s,
		share:  agent.Share{Target: target, Serial: serial, Socket: socket, Export: pinned, Size: size, Portal: listen, NoCHAP: len(s.Secret) == 0, WriteThrough: s.WriteThrough},
		report: report{Disk: s.Disk, Revision: s.Revision, Target: target, Serial: serial, Portal: address, State: agent.Starting}}
	for _, name := range s.Initiators {
		l.share.Initiators = append(l.share.Initiators, agent.Initiator{Name: name, Secret: agent.Secret(secret)})
	}
	return l
}

// A reconciler keeps the agent's list equal to the one that wanted returns.
type reconciler struct {
	o Options
	// wanted returns false while it cannot tell yet. The agent then keeps what it has.
	wanted func(context.Context) ([]lun, bool)
	// synced, unless it is nil, is called after each exchange with the agent.
	synced func(context.Context)

	turn chan struct{} // holds a value during a sync
	busy bool          // the agent may have shares of this list; guarded by turn

	mu        sync.Mutex
	luns      []lun             // as of the last sync, with those that are still being removed
	withdrawn map[exportKey]int // counts the callers of withdraw
}

func newReconciler(o Options) *reconciler {
	r := &reconciler{o: o, turn: make(chan struct{}, 1), withdrawn: map[exportKey]int{}}
	_, err := os.Stat(r.marker())
	r.busy = err == nil
	return r
}

// marker is a file that exists while the agent may have shares, so that the daemon removes them
// even if it has crashed before it could. Like the shares, it need not survive a reboot.
func (r *reconciler) marker() string { return filepath.Join(r.o.RunDir, "sharing") }

func (r *reconciler) client() agent.Client { return agent.Client{Socket: r.o.Agent, Owner: r.o.RunDir} }

// Run keeps the shares up to date until ctx is done. They stay when it returns.
func (r *reconciler) Run(ctx context.Context) {
	for range uptime.NowAndAligned(ctx, syncInterval) {
		r.sync(ctx)
	}
}

// Refresh updates the states for an answer that must not wait long for the agent.
func (r *reconciler) Refresh() {
	ctx, cancel := context.WithTimeout(context.Background(), syncInterval)
	defer cancel()
	r.sync(ctx)
}

// sync updates the shares and their states now, unless ctx ends first. A failure becomes their state.
func (r *reconciler) sync(ctx context.Context) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return
	}
	luns, known := r.wanted(ctx)
	if !known {
		return
	}
	luns = slices.DeleteFunc(luns, func(l lun) bool { return r.isWithdrawn(l.exportKey) })
	statuses, err := r.send(ctx, luns)
	if ctx.Err() != nil {
		return
	}
	r.record(luns, statuses, err)
	if r.synced != nil {
		r.synced(ctx)
	}
}

func (r *reconciler) send(ctx context.Context, luns []lun) ([]agent.Status, error) {
	var shares []agent.Share
	for _, l := range luns {
		if l.report.State != agent.Failed {
			shares = append(shares, l.share)
		}
	}
	if !r.busy {
		if len(shares) == 0 {
			return nil, nil
		}
		if err := os.WriteFile(r.marker(), nil, 0o600); err != nil {
			return nil, err
		}
		r.busy = true
	}
	statuses, err := r.client().Sync(ctx, shares, agentWait)
	if err == nil && len(statuses) == 0 {
		err := os.Remove(r.marker())
		r.busy = err != nil && !errors.Is(err, fs.ErrNotExist)
	}
	return statuses, err
}

// record keeps the result of a sync, and logs each new failure.
func (r *reconciler) record(luns []lun, statuses []agent.Status, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	byTarget := map[string]agent.Status{}
	for _, st := range statuses {
		byTarget[st.Target] = st
	}
	before := map[string]report{}
	for _, old := range r.luns {
		before[old.share.Target] = old.report
		_, there := byTarget[old.share.Target]
		listed := slices.ContainsFunc(luns, func(l lun) bool { return l.share.Target == old.share.Target })
		if !listed && (there || err != nil) {
			old.report.State = agent.Removing
			luns = append(luns, old)
		}
	}
	for i := range luns {
		l := &luns[i]
		st := byTarget[l.share.Target]
		if old := before[l.share.Target]; err != nil { // The kernel keeps the sessions while the agent is down.
			st.Connections, st.Sessions = old.Connections, old.Sessions
		}
		l.report.Connections, l.report.Sessions = st.Connections, st.Sessions
		switch {
		case l.report.State != agent.Starting: // It was not in the list.
		case err != nil:
			l.report.fail(err)
		default:
			l.report.State, l.report.Error, l.report.Hint = cmp.Or(st.State, agent.Starting), redoubt.Clip(st.Error, maxText), redoubt.Clip(st.Hint, maxText)
		}
		if l.report.State == agent.Failed && l.report.Error != before[l.share.Target].Error {
			r.o.Logger.Warn("cannot share a disk over iSCSI; retrying", "group", string(l.group), "disk", l.settings.Name, "err", l.report.Error, "hint", l.report.Hint)
		}
	}
	r.luns = luns
}

// reports returns the states of an export's shares, the current generation's first.
func (r *reconciler) reports(key exportKey) (out []report) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.luns {
		if l.exportKey == key {
			out = append(out, l.report)
		}
	}
	return out
}

func (r *reconciler) isWithdrawn(key exportKey) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.withdrawn[key] > 0
}

// withdraw removes the shares of an export until resume is called, and describes the initiators that
// it has logged out. reports returns what is left of them. It gives up after withdrawTimeout.
func (r *reconciler) withdraw(key exportKey, reports func() []report) (initiators []string, resume func()) {
	if r.isWithdrawn(key) { // The first caller has waited already.
		reports = func() []report { return nil }
	}
	if len(reports()) > 0 {
		r.Refresh()
	}
	for _, left := range reports() {
		for _, s := range left.Sessions {
			initiators = append(initiators, describeSession(s.Initiator, s.Address))
		}
	}
	r.mu.Lock()
	r.withdrawn[key]++
	r.mu.Unlock()
	resume = sync.OnceFunc(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.withdrawn[key]--; r.withdrawn[key] == 0 {
			delete(r.withdrawn, key)
		}
	})
	if len(reports()) > 0 && !r.await(context.Background(), withdrawTimeout, func() bool { return len(reports()) == 0 }) {
		r.o.Logger.Warn("cannot confirm that the iSCSI initiators were logged out; their requests may hang until the share is removed", "group", string(key.group))
	}
	return initiators, resume
}

// await syncs until done returns true, and returns false if ctx ends or the limit passes first.
func (r *reconciler) await(ctx context.Context, limit time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for range uptime.NowAndEvery(ctx, pollInterval) {
		if r.sync(ctx); ctx.Err() == nil && done() {
			return true
		}
	}
	return false
}

// awaitStart returns a share once it is not starting any more. It is an error if it does not work.
func (r *reconciler) awaitStart(ctx context.Context, status func() Status) (Status, error) {
	r.await(ctx, StartTimeout, func() bool { return status().GetState() != StateStarting })
	st := status()
	return st, Problem(st.Share)
}

// awaitRemoval returns once an export has no share of a disk.
func (r *reconciler) awaitRemoval(ctx context.Context, s *settings, reports func() []report) error {
	if r.await(ctx, StartTimeout, func() bool { return reportOf(reports(), s.Disk) == nil }) {
		return nil
	}
	return &redoubt.Error{Op: opUnshare, Object: s.Name, Err: fmt.Errorf("the settings were deleted, but the iSCSI target may still exist: %w", redoubt.ErrUnavailable),
		Hint: "it is removed as soon as the agent responds; run `journalctl -u redoubt-share` on the computer that has the portal"}
}
