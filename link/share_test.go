package link

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
)

const testRate = 1 << 20

// site is hosts around one ledger, in the time of a synctest bubble.
type site struct {
	*testing.T
	hosts []*host

	mu       sync.Mutex
	ledger   *ledger
	schedule string
}

type host struct {
	*Share
	pause atomic.Int64 // between two pieces of 4 KiB
	deaf  atomic.Bool  // answers are lost
	sent  atomic.Int64
}

func newSite(t *testing.T, schedule string, hosts int) *site {
	s := &site{T: t, schedule: schedule}
	s.elect()
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for i := range hosts {
		h := &host{}
		h.Share = NewShare(func(_ context.Context, _ string, question, answer any) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			c := question.(claim)
			c.Host = fmt.Sprint(i)
			*answer.(*grant) = grant{"wan", s.schedule, s.ledger.lend(c, time.Now())}
			if h.deaf.Load() {
				return redoubt.ErrUnavailable
			}
			return nil
		})
		h.pause.Store(int64(10 * time.Second))
		h.Join()
		s.hosts = append(s.hosts, h)
		wg.Go(func() { h.Run(t.Context()) })
		wg.Go(func() {
			for t.Context().Err() == nil && h.Bucket().Take(t.Context(), 4096, h.Rate) == nil {
				h.sent.Add(4096)
				time.Sleep(time.Duration(h.pause.Load()))
			}
		})
		time.Sleep(37 * time.Millisecond)
	}
	return s
}

func (s *site) elect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ledger = &ledger{since: time.Now(), loans: map[string]loan{}}
}

// pass lets time go by, in which the hosts never hold more than the whole.
func (s *site) pass(d time.Duration) {
	s.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		synctest.Wait()
		sum := 0.0
		for _, h := range s.hosts {
			c, _, _ := h.held()
			sum += c.Holds
		}
		if sum > 1+1e-9 {
			s.Fatalf("the hosts hold %.3f of the limit", sum)
		}
	}
}

// settlesAt checks which parts of testRate the first hosts ship over a minute.
func (s *site) settlesAt(want ...float64) {
	s.Helper()
	s.pass(20 * time.Second)
	for _, h := range s.hosts {
		h.sent.Store(0)
	}
	s.pass(time.Minute)
	for i, w := range want {
		if got := float64(s.hosts[i].sent.Load()) / 60 / testRate; got < 0.95*w || got > 1.01*w+0.001 {
			s.Errorf("host %d shipped %.3f of the limit, want %.3f", i, got, w)
		}
	}
}

func TestIdleHostsLeaveTheirPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "1MiB", 20)
		a, b := s.hosts[0], s.hosts[1]
		a.pause.Store(0)
		s.settlesAt(1, 0)
		b.pause.Store(0)
		s.elect()
		s.settlesAt(0.5, 0.5)
		b.pause.Store(int64(4096 * time.Second * 10 / testRate))
		s.settlesAt(0.89, 0.1)
	})
}

func TestLostAnswersAndNewLeadersNeverExceedTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "1MiB", 3)
		for i := range 90 {
			s.hosts[i%3].pause.Store(int64(i%2) * int64(time.Second))
			s.hosts[i/2%3].deaf.Store(i%5 == 0)
			if i%7 == 0 {
				s.elect()
			}
			s.pass(time.Duration(1+i%4) * 1300 * time.Millisecond)
		}
		s.hosts[0].pause.Store(0)
		s.hosts[0].deaf.Store(true)
		s.settlesAt(0)
	})
}

func TestTheHourChangesTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // it begins on a Saturday, at midnight
		s := newSite(t, "sat 00:00-00:02 256KiB, 00:02-00:04 1MiB", 2)
		s.hosts[0].pause.Store(int64(4096 * time.Second / 2 / testRate))
		for _, want := range []float64{0.25, 1, 2} {
			s.settlesAt(want)
			s.pass(40 * time.Second)
		}
	})
}

func TestASecondaryWithoutLimitsFreesTheHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "1MiB", 2)
		free, mistaken := s.hosts[0], s.hosts[1]
		s.pass(time.Minute)
		free.deaf.Store(true)
		free.Leave() // while it holds a loan
		mistaken.Leave()
		if s.pass(time.Minute); free.Rate() != 0 || mistaken.Rate() == 0 {
			t.Errorf("rates of %d and %d", free.Rate(), mistaken.Rate())
		}
	})
}
