package reporting

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

var (
	s1      = Daemon{Host, "s1"}
	missing = health.JournalMissing.New("/data")
	copying = health.FirstCopy.New()
)

func boardOf(g *Group) *Board {
	return NewBoard(func(name string) (Group, bool) { return *g, name == "shop" })
}

func ofShop(reasons ...health.Reason) Report {
	return Report{Groups: map[string]GroupReport{"shop": {reasons}}}
}

func confirm(b *Board, from Daemon, r Report) {
	b.Post(from, r)
	time.Sleep(confirmAfter)
	b.Post(from, r)
}

// fetch copies a summary from one node to another, through JSON and with a delay.
func fetch(t *testing.T, to, from *Board) {
	var s Summary
	text, _ := json.Marshal(from.Summary())
	if err := json.Unmarshal(text, &s); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second)
	to.Merge("other", s)
}

func expect(t *testing.T, when string, got []health.Reason, want string) {
	t.Helper()
	var codes []string
	for _, r := range got {
		if codes = append(codes, r.Code); !r.StaleSince.IsZero() {
			codes = append(codes, "(stale)")
		}
	}
	if strings.Join(codes, " ") != want {
		t.Errorf("%s: got %v, want %q", when, codes, want)
	}
}

func TestReasonsFollowTheGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &Group{Host: "s1", Epoch: 1}
		b := boardOf(g)
		b.Post(s1, ofShop(missing, copying))
		expect(t, "reported once", b.OfGroup("shop", nil), "")
		b.SetOwn(ofShop(copying))
		confirm(b, s1, ofShop(missing, copying))
		b.SetOwn(Report{})
		b.Post(s1, ofShop(missing, copying))
		expect(t, "the site is the first to see the copy finish", b.OfGroup("shop", nil), "journal-missing")
		confirm(b, s1, ofShop(missing, copying))
		expect(t, "the sites keep disagreeing", b.OfGroup("shop", nil), "journal-missing copying")
		g.State = "Paused"
		expect(t, "in another state", b.OfGroup("shop", nil), "journal-missing")
		g.Epoch++
		expect(t, "after a failover", b.OfGroup("shop", nil), "")

		lag := health.Lag.New("a write", time.Hour)
		confirm(b, s1, ofShop(lag.CriticalIf(true)))
		expect(t, "worse than the site thinks", b.OfGroup("shop", []health.Reason{lag}), "lag")
		b.Post(s1, Report{})
		expect(t, "fixed", b.OfGroup("shop", nil), "")
	})
}

func TestSilentDaemonBecomesStaleOnEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &Group{Host: "s1"}
		a, b := boardOf(g), boardOf(g)
		confirm(a, s1, ofShop(missing))
		fetch(t, b, a)
		expect(t, "on another node", b.OfGroup("shop", nil), "journal-missing")
		for range forgetAfter / time.Second {
			fetch(t, a, b)
			fetch(t, b, a)
		}
		a = boardOf(g)
		fetch(t, a, b)
		a.Forget(map[Daemon]bool{s1: true})
		expect(t, "on a restarted node", a.OfGroup("shop", nil), "journal-missing (stale)")
		a.Forget(nil)
		expect(t, "no longer needed", a.OfGroup("shop", nil), "")
		a.Post(s1, Report{})
		fetch(t, a, b)
		expect(t, "an older report arrives", a.OfGroup("shop", nil), "")
	})
}

func TestReportIsLimitedToItsSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := boardOf(&Group{Host: "s1"})
		r := ofShop(health.Failed.New("\x1b[2J\n" + strings.Repeat("x", 1<<16)))
		r.Own = []health.Reason{{Level: "Fine", Code: "lag"}, {Level: health.Critical, Code: "a\nb"}}
		for i := range 100 {
			r.Own = append(r.Own, health.OpenKey.New(i))
		}
		for _, from := range []Daemon{{Host, "s2"}, {Runner, "s1"}} {
			confirm(b, from, r)
			expect(t, "another host's group", b.OfGroup("shop", nil), "")
			got := b.OfDaemons()[from]
			expect(t, "its own reasons", got, "failed"+strings.Repeat(" open-key", maxReasons-1))
			if text := got[0].Text; len(text) > 2*maxText || strings.ContainsAny(text, "\x1b\n") {
				t.Errorf("the text has %d bytes: %.60q", len(text), text)
			}
		}
	})
}

func TestSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := boardOf(&Group{Host: "s1"})
		var s Sender
		var report atomic.Pointer[Report]
		var failure atomic.Pointer[error]
		var calls atomic.Int32
		report.Store(new(ofShop()))
		failure.Store(new(error))
		go s.Run(t.Context(), func(_ context.Context, _ string, r, _ any) error {
			calls.Add(1)
			b.Post(s1, r.(Report))
			return *failure.Load()
		}, func() Report { return *report.Load() })
		if time.Sleep(time.Minute); calls.Load() < 6 || calls.Load() > 9 {
			t.Errorf("a healthy host reported %d times in a minute", calls.Load())
		}
		report.Store(new(ofShop(missing)))
		time.Sleep(refreshEvery)
		expect(t, "after a change", b.OfGroup("shop", nil), "journal-missing")
		for _, step := range []struct {
			err         error
			lasts       time.Duration
			unreachable bool
		}{{redoubt.ErrUnavailable, 20 * time.Second, false}, {redoubt.ErrUnavailable, 11 * time.Second, true}, {nil, 3 * time.Second, false}} {
			failure.Store(&step.err)
			if time.Sleep(step.lasts); (s.Unreachable() != nil) != step.unreachable {
				t.Errorf("after %v for %v: got %v", step.err, step.lasts, s.Unreachable())
			}
		}
	})
}
