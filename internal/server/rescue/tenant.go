package rescue

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/source"
)

var errNotStarted = redoubt.NewRemoteError("the server has not restarted from the rescue system yet", capture.ErrBusy)

// tenant is the server while it is off: a capture.Machine whose disks can be written, but never cut.
type tenant struct {
	*home.Reporter
	restore   *restore
	group     source.Premises
	opened    atomic.Bool // reverse replication has begun
	confirmed bell.Bell
}

func (r *restore) newTenant(id redoubt.GroupID, g source.Premises) source.Tenant {
	host := &home.Host{Call: r.Call, Logger: r.Log, Now: time.Now}
	t := &tenant{Reporter: host.Reporter(id, g), restore: r, group: g, confirmed: bell.New()}
	r.tenant = t
	return t
}

func (t *tenant) Answers() bool                { return false }
func (t *tenant) Freeze(context.Context) error { return nil }
func (t *tenant) Thaw(context.Context) error   { return nil }
func (t *tenant) Changed()                     {}
func (t *tenant) Stay()                        {}
func (t *tenant) Leave(uint64) (bool, error)   { return false, errNotStarted }
func (t *tenant) Cut(context.Context, string, []string) (capture.Cut, error) {
	return nil, errNotStarted
}
func (t *tenant) Unchanged(context.Context, string, []string) bool { return false }

func (t *tenant) Run(ctx context.Context) {
	t.show(states.VMOff, nil)
	t.Report(ctx)
}

func (t *tenant) show(state string, problem error) {
	m := &adminv1.Machine{Name: string(t.restore.was.Group), Host: t.restore.cfg.Name, State: state, Server: true}
	if problem != nil {
		m.Problem, m.Hint = problem.Error(), redoubt.Hint(problem)
	}
	t.Show(m)
}

// Probe implements home.Machine.
func (t *tenant) Probe(context.Context) home.Readiness {
	return home.Readiness{Risks: t.restore.risks()}
}

// FailbackConfirmed is called by the last request of a failback. The daemon answers it before it stops.
func (t *tenant) FailbackConfirmed() {
	if t.opened.Load() {
		t.confirmed.Ring()
	}
}

func (t *tenant) Open(ctx context.Context, _ []string) (capture.Storage, error) {
	r := t.restore
	s := storage{r, map[string]*rawDisk{}}
	if err := s.Confirm(ctx); err != nil {
		return nil, err
	}
	// A branch would be in memory, and lost at the restart. Each use of this permission deletes it.
	if err := os.WriteFile(filepath.Join(r.cfg.DataDir, "groups", string(r.was.Group), "without-branch"), nil, 0o600); err != nil {
		return nil, err
	}
	for _, x := range r.targets {
		d, err := openDisk(r.Computer.Path("/dev/"+x.disk.Device), x.want.Size)
		if err != nil {
			return nil, errors.Join(err, s.Close())
		}
		s.disks[x.want.Name] = d
	}
	t.opened.Store(true)
	return s, nil
}
