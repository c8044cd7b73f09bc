package target

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// An older word of a writer that comes late changes nothing. When an owner's clock
// is set back, or the name goes to another group, the present word counts soon.
func TestContactsAfterAClockWasSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &contactTable{contacts: map[redoubt.GroupID]Contact{}}
		now := time.Now()
		said := func(what string, c Contact, head redoubt.LSN, last time.Time) {
			t.Helper()
			s.learn("shop", c)
			if h, _, l := s.Head("shop"); h != head || !l.Equal(last) {
				t.Errorf("%s: it is said to be at %d, heard of at %s; not at %d, %s", what, h, l, head, last)
			}
		}
		ahead := now.Add(10 * 365 * 24 * time.Hour)
		said("ten years ahead", Contact{UUID: "u", Epoch: 2, Head: 10, Last: ahead.UnixNano()}, 10, ahead)
		said("late", Contact{UUID: "u", Epoch: 2, Head: 12, Last: now.UnixNano()}, 10, ahead)
		time.Sleep(contactFresh)
		said("set back", Contact{UUID: "u", Epoch: 2, Head: 12, Last: now.UnixNano()}, 12, now)
		said("on its way for long", Contact{UUID: "u", Epoch: 2, Head: 11, Last: now.Add(1).UnixNano()}, 12, now.Add(1))
		said("another group", Contact{UUID: "v", Epoch: 1, Head: 3, Last: now.UnixNano()}, 3, now)
	})
}

// Unreplicated writes grow older while their writer only sends heartbeats.
func TestAWriterIsIdleUntilItsHeadMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &contactTable{contacts: map[redoubt.GroupID]Contact{}}
		for _, c := range []struct {
			head redoubt.LSN
			idle time.Duration
		}{{10, 0}, {10, time.Minute}, {10, 2 * time.Minute}, {11, 0}} {
			s.learn("shop", Contact{UUID: "u", Epoch: 1, Head: c.head, Last: time.Now().UnixNano()})
			if time.Sleep(time.Minute); s.Idle("shop") != c.idle {
				t.Errorf("at %d: idle for %s, not %s", c.head, s.Idle("shop"), c.idle)
			}
		}
	})
}

// A writer that does not know when it wrote last is not said to have done so in 1970,
// less what its clock is ahead.
func TestContactWithoutATime(t *testing.T) {
	s := &contactTable{contacts: map[redoubt.GroupID]Contact{}}
	st := &stream{in: &ingest{localNode: &localNode{now: time.Now}, contacts: s}, group: "shop", ahead: 20 * time.Second}
	st.recordContact(5, 0)
	if c := s.contacts["shop"]; c.Head != 5 || c.HeadTime != 0 {
		t.Errorf("at %d since %s", c.Head, time.Unix(0, c.HeadTime))
	}
}

func TestArrivingBytesAreContactButConfirmNoHead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, reported := &contactTable{contacts: map[redoubt.GroupID]Contact{}}, time.Now()
		s.learn("shop", Contact{UUID: "u", Epoch: 1, Head: 10, Last: reported.UnixNano()})
		time.Sleep(time.Minute)
		s.noteArrival("shop", time.Now())
		if _, _, last := s.Head("shop"); !last.Equal(reported) || !s.LastHeard("shop").Equal(time.Now()) {
			t.Errorf("reported at %s, heard at %s", last, s.LastHeard("shop"))
		}
	})
}
