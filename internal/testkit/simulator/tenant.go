package simulator

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/source"
)

// tenant stands for libvirt in one start of the source's daemon. It switches the VM on and off as
// the group's role demands, and records what each cut showed.
type tenant struct {
	*capturetest.Machine
	group   source.Premises
	cuts    *cutLog
	skew    time.Duration
	leaving atomic.Bool
}

func (t *tenant) Answers() bool                { return true }
func (t *tenant) Freeze(context.Context) error { return nil }
func (t *tenant) Thaw(context.Context) error   { return nil }
func (t *tenant) Run(context.Context)          {}
func (t *tenant) Stay()                        { t.leaving.Store(false) }

func (t *tenant) Changed() {
	if t.group.Role().Mode != source.ModeWriter {
		t.Stop()
		t.Stay()
	}
}

func (t *tenant) Leave(uint64) (bool, error) {
	if t.leaving.Store(true); t.Running() {
		t.Stop()
		t.LoseBitmaps()
	}
	return true, nil
}

func (t *tenant) Cut(ctx context.Context, since string, disks []string) (capture.Cut, error) {
	shown := content{}
	t.OnCut = func(disks map[string]capturetest.Content) {
		for name, d := range disks {
			shown[name] = stampsOf(d)
		}
	}
	cut, err := t.Machine.Cut(ctx, since, disks)
	if endsFailback := t.group.Role().Mode == source.ModeReplica; err != nil || endsFailback { // such a cut is not journaled
		return cut, err
	}
	return loggedCut{Cut: cut, tenant: t, record: t.cuts.add(t.group.Status().Head, shown)}, nil
}

func (t *tenant) Unchanged(ctx context.Context, since string, disks []string) bool {
	shown := readMachine(t.Machine, disks)
	if !t.Machine.Unchanged(ctx, since, disks) {
		return false
	}
	st := t.group.Status()
	t.cuts.add(st.Head, shown).upTo.Store(uint64(st.Head.LSN) + uint64(len(st.Gone)) + 1) // the leave records and a baseline
	return true
}

type loggedCut struct {
	capture.Cut
	tenant *tenant
	record *cutRecord
}

func (c loggedCut) Time() time.Time { return c.Cut.Time().Add(c.tenant.skew) }

func (c loggedCut) Close() error {
	c.record.upTo.Store(uint64(c.tenant.group.Status().Head.LSN))
	return c.Cut.Close()
}

// cutRecord is what a cut showed, and which records were journaled while it was open.
type cutRecord struct {
	after   redoubt.Position
	upTo    atomic.Uint64
	content content
}

// cutLog is the part of the model that the daemon's goroutines add to.
type cutLog struct {
	mu      sync.Mutex
	records []*cutRecord
}

func (l *cutLog) add(after redoubt.Position, c content) *cutRecord {
	r := &cutRecord{after: after, content: c}
	r.upTo.Store(math.MaxUint64)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, r)
	return r
}

// at returns the contents of the cuts that p may belong to, and whether a cut was taken in p's epoch.
// After a cancelled failover, the cuts of an earlier epoch are stored in a later one.
func (l *cutLog) at(p *adminv1.Position) (possible []content, captured bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.records {
		captured = captured || uint64(r.after.Epoch) == p.GetEpoch()
		if uint64(r.after.Epoch) <= p.GetEpoch() && uint64(r.after.LSN) < p.GetLsn() && p.GetLsn() <= r.upTo.Load() {
			possible = append(possible, r.content)
		}
	}
	return possible, captured
}
