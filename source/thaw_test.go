package source

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator/memnet"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/timeline"
)

var errFreezeRanOut = errors.New("fsfreeze is limited up to 10 seconds")

// windowsGuest reports that its freeze has run out only to the first request to thaw, as qemu-guest-agent does.
type windowsGuest struct {
	vmTenant
	runsOut, ranOut bool
}

func (*windowsGuest) Answers() bool { return true }

func (w *windowsGuest) Freeze(context.Context) error {
	w.ranOut = w.runsOut
	return nil
}

func (w *windowsGuest) Thaw(context.Context) error {
	if w.ranOut {
		w.ranOut = false
		return errFreezeRanOut
	}
	return nil
}

// checkLabels makes a bookmark with a freeze that lasts and one with a freeze that runs out, and
// reads their labels from the journal as a node would.
func checkLabels(t *testing.T, g *Group, guest *windowsGuest) {
	t.Helper()
	for _, guest.runsOut = range []bool{false, true} {
		b, err := g.Bookmark(t.Context(), "x", BookmarkApp)
		if err != nil || b.App == guest.runsOut || errors.Is(b.Why, errFreezeRanOut) != guest.runsOut {
			t.Fatalf("runs out %t: %+v, %v", guest.runsOut, b, err)
		}
		var marks timeline.Bookmarks
		err = g.journal.Replay(b.Position.LSN, func(w *redoubt.Write) error {
			if w.Kind != redoubt.KindBookmark {
				return nil
			}
			m, err := redoubt.ParseBookmark(w.Data)
			marks = append(marks, timeline.Bookmark{Position: redoubt.Position{Epoch: b.Position.Epoch, LSN: w.LSN}, Bookmark: m})
			return err
		})
		got := marks.In(redoubt.Stretch{Epoch: b.Position.Epoch, To: b.Position.LSN}, math.MaxInt, func(*timeline.Bookmark) bool { return true })
		if err != nil || len(got) != 1 || got[0].Name != "x" || got[0].App == guest.runsOut {
			t.Errorf("runs out %t: the journal has %+v, %v", guest.runsOut, marks, err)
		}
	}
}

// labelledBeforeThaw reports whether any bookmark in the journal carries the label in its own record.
func labelledBeforeThaw(t *testing.T, g *Group) (labelled bool) {
	t.Helper()
	err := g.journal.Replay(g.journal.Tail(), func(w *redoubt.Write) error {
		m, _ := redoubt.ParseBookmark(w.Data)
		labelled = labelled || w.Kind == redoubt.KindBookmark && m.App
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return labelled
}

func TestFailedThawOfServedDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, guest := nbdConfig(t, ""), &windowsGuest{}
		cfg.ListenUnix = memnet.New().Attach("host1").Listen
		cfg.Groups[0].Hooks = Hooks{Time: time.Minute, Hold: time.Minute}
		cfg.Tenant = func(redoubt.GroupID, Premises) Tenant { return guest }
		h, g := openOne(t, cfg)
		defer h.Close()
		checkLabels(t, g, guest)
		if labelledBeforeThaw(t, g) {
			t.Error("a host that dies during the thaw would leave an application-consistent bookmark")
		}
		g.contact.keepWelcome(ship.Welcome{Jobs: true}) // of version 0.6.0
		checkLabels(t, g, guest)
		if !labelledBeforeThaw(t, g) {
			t.Error("a site that ignores confirmations gets no application-consistent bookmark")
		}

		m := redoubt.Bookmark{Name: "set", Set: redoubt.SetID{1}}
		_, err := g.BarrierFreeze(t.Context(), m)
		if err == nil {
			_, err = g.BarrierHold(t.Context(), m, time.Second)
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := g.BarrierRelease(t.Context(), m.Set); !errors.Is(err, errFreezeRanOut) {
			t.Errorf("a bookmark of several groups: %v", err)
		}
	})
}

func TestFailedThawOfCapturedDisks(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		guest := &windowsGuest{vmTenant: vmTenant{Machine: b.vm}}
		b.stop()
		b.cfg.Groups[0].Hooks = Hooks{Time: time.Minute, Hold: time.Minute}
		b.cfg.Tenant = func(redoubt.GroupID, Premises) Tenant { return guest }
		b.start()
		b.settle()
		checkLabels(b.T, b.group, guest)
	})
}
