package source

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/ship"
)

// A relay could deliver damage after the host is lost, so the sender must not get it while the
// secondary site cannot be warned.
func TestDamageWaitsForItsWarning(t *testing.T) {
	const offset = 8192 // where overwrite writes
	b := newLossBed(t)
	b.cfg.DialCompare = func(context.Context, string) (net.Conn, error) { return nil, redoubt.ErrUnavailable }
	b.live(func(g *Group) {
		block := make([]byte, 4096)
		block[0] = 'a'
		b.must(g.disks.Volumes()[0].Write(block, offset, true))
		b.must(g.secondary().GiveUp(g.journal.Head().LSN))
	})
	for _, want := range []error{nil, redoubt.ErrUnavailable} {
		b.live(func(g *Group) {
			id := g.authority.identity().Disks[0].ID
			g.dropped.Narrow(id, nil) // as a catch-up does first
			disks := &replicatedDisks{verifier: g.verify, ctx: t.Context()}
			if err := disks.ReadCurrent(id, make([]byte, 4096), offset); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
		b.must(overwrite(b.image()))
	}
}

func TestChangeDuringAResyncIsPossibleDamage(t *testing.T) {
	b := newLossBed(t)
	b.live(func(g *Group) {
		b.must(g.putState(copyKey, copyState{Resync: &resyncState{Epoch: 1, Base: redoubt.Position{Epoch: 1, LSN: 5}}}))
		b.must(errors.Join(overwrite(b.image()), g.interference.inspect()))
		if got := g.verify.status().Trust; got.State != trust.Damaged || got.After.String() != "1:5" {
			t.Errorf("the trust is %+v", got)
		}
	})
}

// The catch-up would make the sites equal before a verification could look.
func TestWeakSignIsDamageOnlyWithoutChecksums(t *testing.T) {
	for _, checksums := range []bool{true, false} {
		b := newVerifiedBed(t)
		b.live(func(g *Group) {
			b.write('a')(g)
			b.must(errors.Join(g.disks.Drain(t.Context()), g.secondary().GiveUp(g.journal.Head().LSN), g.interference.inspect()))
			if !checksums {
				g.dropped.Close()
			}
			b.must(errors.Join(os.Truncate(b.image(), 2<<20), g.interference.inspect()))
			if got := g.VerifyStatus().Trust; (got.State == trust.Damaged) == checksums {
				t.Errorf("with checksums: %v; the trust is %+v", checksums, got)
			}
		})
	}
}

// After a failover during the copy, the changed blocks must still be saved as suspect.
func TestResyncKeepsTheSignOfAChange(t *testing.T) {
	b := newVerifiedBed(t)
	b.live(b.write('a'))
	b.must(overwrite(b.image()))
	b.live(func(g *Group) {
		b.must(g.verify.beginResync(redoubt.Position{Epoch: 1}))
		if st := g.VerifyStatus(); !g.verify.doubtsAny() || st.Suspicion != "" {
			t.Errorf("the trust is %+v, and the warning %q", g.verify.trust(), st.Suspicion)
		}
	})
}

func TestCrashDuringACopyIsNoDamage(t *testing.T) {
	for name, prepare := range map[string]func(*Group) error{
		"first copy":        func(*Group) error { return nil },
		"resynchronisation": func(g *Group) error { return g.putState(copyKey, copyState{Resync: &resyncState{Epoch: 1}}) },
		"group protect":     func(g *Group) error { return g.putState(copyKey, copyState{Zeros: true}) },
		"catch-up":          func(g *Group) error { return g.secondary().GiveUp(g.journal.Head().LSN) },
	} {
		b := newVerifiedBed(t)
		b.crash(func(g *Group) { b.write('a')(g); b.must(prepare(g)) })
		b.live(func(g *Group) {
			b.must(errors.Join(g.verify.readChecked(g.verify.allDisks()[0], make([]byte, 4096), 0), g.verify.endCatchUp()))
			if st := g.VerifyStatus(); st.Trust.State != trust.InDoubt || st.Suspicion != "" {
				t.Errorf("%s: the trust is %+v, and the warning %q", name, st.Trust, st.Suspicion)
			}
		})
	}
}

// No verification can finish here, so the job must be refused unless it had begun before the crash.
func TestPlannedFailoverAfterACrash(t *testing.T) {
	b := newVerifiedBed(t)
	b.cfg.DialCompare = func(context.Context, string) (net.Conn, error) { return nil, redoubt.ErrUnavailable }
	answer := func(g *Group, job uint64) *ship.JobReport {
		p := &planned{verify: g.verify, stopper: g.stopper}
		p.act(t.Context(), &ship.JobOrder{ID: job, Step: "ship"})
		return p.report
	}
	b.crash(func(g *Group) { b.write('a')(g); answer(g, 1) })
	b.live(func(g *Group) {
		if r := answer(g, 1); r.What != ship.JobProgress || r.Hint != "" {
			t.Errorf("the job that was under way gets %+v", r)
		}
		if r := answer(g, 2); r.What != ship.JobRefused || !strings.Contains(r.Why, "did not stop cleanly") || !strings.Contains(r.Hint, "redoubt verify") {
			t.Errorf("a new job gets %+v", r)
		}
	})
}

func TestTrustStoredByVersion030(t *testing.T) {
	b := newVerifiedBed(t)
	b.live(func(g *Group) {
		b.must(g.journal.PutState(verifyStateKey, []byte(`{"since":5,"suspicion":"a change","doubted":[1],"unprovable":{"cause":"a loss","after":{"epoch":1,"lsn":7}}}`)))
	})
	for _, want := range []trust.Status{{State: trust.Damaged, After: redoubt.Position{Epoch: 1, LSN: 7}, Cause: "a loss"}, {State: trust.InDoubt, Cause: "a change"}} {
		b.live(func(g *Group) {
			if got := g.VerifyStatus().Trust; got != want || g.verify.state.Since != 5 {
				t.Errorf("got %+v since %d, want %+v", got, g.verify.state.Since, want)
			}
			b.must(g.AcceptDamage())
		})
	}
}
