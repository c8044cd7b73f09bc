package alert

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

func TestOnlyADeliveryToItsDestinationProvesAChannel(t *testing.T) {
	var whileSending func()
	first := inbox.Web(t, inbox.Options{Refuse: func(inbox.Message) int {
		if whileSending != nil {
			whileSending()
		}
		return 0
	}})
	second := inbox.Web(t, inbox.Options{})
	s := newTestSite(t, &request{Url: first.Addr}, &request{HeartbeatUrl: second.Addr})
	put := func(r *request) {
		if _, err := PutChannel(t.Context(), s, r, PutOptions{}); err != nil {
			t.Error(err)
		}
	}
	test := func() {
		_, err := TestSite(t.Context(), s, newTransport(), "")
		must(t, err)
	}
	expect := func(want int, after string) {
		t.Helper()
		if channels, got, err := Delivering(s.Catalog()); err != nil || channels != 1 || got != want {
			t.Errorf("after %s, %d of %d channels deliver, want %d of 1; error: %v", after, got, channels, want, err)
		}
	}
	expect(0, "the setup")
	first.Set(inbox.Fail)
	test()
	expect(0, "a test that only the heartbeat passed")
	first.Set(inbox.Accept)
	test()
	expect(1, "a test")
	put(&request{Url: first.Addr, Level: "Critical"})
	expect(1, "a change of the level")
	put(&request{Url: first.Addr + "/other"})
	expect(0, "a change of the URL")
	whileSending = func() { put(&request{Url: second.Addr}) }
	test()
	expect(0, "a change of the URL during a test")
}

func TestAnAlertProvesItsChannelUntilItIsDown(t *testing.T) {
	web := inbox.Web(t, inbox.Options{})
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, &request{Url: web.Addr})
		s.lead()
		for i, mode := range []inbox.Mode{inbox.Fail, inbox.Accept, inbox.Fail} {
			web.Set(mode)
			s.queue(numbered(i))
			s.pass(time.Minute)
			if _, got, err := Delivering(s.Catalog()); err != nil || (got == 1) != (mode == inbox.Accept) {
				t.Errorf("after message %d, %d channels deliver; error: %v", i, got, err)
			}
		}
	})
}
