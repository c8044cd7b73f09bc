package report

import (
	"bytes"
	"compress/flate"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Whatever is reported, the status that has it can be printed.
func FuzzReport(f *testing.F) {
	odd, _ := proto.Marshal(&adminv1.RelayReport{
		Relay: &adminv1.Relay{LastsSeconds: new(float32(math.NaN())), Spools: []*adminv1.Spool{{Group: "\x1b[2J\n"}}},
		Ways:  map[string]*adminv1.Way{"db": {Entrusted: &adminv1.Entrusted{Since: &timestamppb.Timestamp{Seconds: math.MaxInt64}}}},
	})
	f.Add(odd)
	f.Fuzz(func(t *testing.T, plain []byte) {
		var b bytes.Buffer
		w, _ := flate.NewWriter(&b, flate.NoCompression)
		w.Write(plain)
		w.Close()
		r, err := envelope{Data: b.Bytes()}.unpack()
		if err != nil {
			return
		}
		if _, err := protojson.Marshal(r); err != nil || !(r.Relay.GetLastsSeconds() >= 0) {
			t.Errorf("%v: %v", r, err)
		}
		for _, s := range r.Relay.GetSpools() {
			if strings.ContainsAny(s.Group, "\x1b\n") {
				t.Errorf("group %q", s.Group)
			}
		}
	})
}

func TestLongReportsAreRefused(t *testing.T) {
	for _, spools := range [][]*adminv1.Spool{
		slices.Repeat([]*adminv1.Spool{{}}, maxParts),
		slices.Repeat([]*adminv1.Spool{{Group: strings.Repeat("x", maxText)}}, maxBytes/maxText),
	} {
		r := &adminv1.Relay{Spools: spools}
		if _, err := pack(&adminv1.RelayReport{Relay: r}).unpack(); !errors.Is(err, redoubt.ErrInvalid) {
			t.Errorf("%d spools: %v", len(spools), err)
		}
		if _, err := brief(r).unpack(); err != nil {
			t.Errorf("a relay with %d spools cannot report: %v", len(spools), err)
		}
	}
}

func TestReportOfTwentyBusyHostsIsSmall(t *testing.T) {
	r := &adminv1.Relay{}
	for i := range uint64(20) {
		leg := func(n uint64) *adminv1.Leg {
			return &adminv1.Leg{Connected: true, LagSeconds: new(float32(i) / float32(n)), BytesPerSecond: new(i * n * 997)}
		}
		r.Spools = append(r.Spools, &adminv1.Spool{Host: fmt.Sprint("host", i), Group: fmt.Sprint("group", i), Uuid: rand.Text(), Epoch: 1,
			HeldLsn: i * 1000033, CommittedLsn: i * 1000003, Bytes: i * 70001, Deposit: leg(71), Delivery: leg(53)})
	}
	body, _ := json.Marshal(brief(r))
	if rate := float64(len(body)) / relayInterval.Seconds(); rate > 300 {
		t.Errorf("%.0f bytes a second", rate)
	}
}

// site is a node's board, and its view of the group db of the host h1.
type site struct {
	*Board
	clock time.Time
	db    *adminv1.Group
}

func newSite() *site {
	s := &site{clock: time.Unix(1e9, 0), db: &adminv1.Group{Id: "db", Uuid: "abcdef01", Epoch: 1, Source: "h1", Writer: "source/h1", Owner: "t2", Committed: &adminv1.Position{Lsn: 70}}}
	s.Board = NewBoard(func() time.Time { return s.clock })
	return s
}

func (s *site) hostUses(host, relay string) {
	s.post(pki.Identity{Role: pki.RoleSource, Name: host}, &adminv1.RelayReport{Ways: map[string]*adminv1.Way{"db": {Relays: []*adminv1.RelayUse{{Name: relay, InUse: true}}}}})
}

func (s *site) relayHolds(role pki.Role, name string, upTo uint64) {
	spool := &adminv1.Spool{Host: "h1", Group: "db", Uuid: "abcdef", Epoch: 1, HeldLsn: upTo, CommittedLsn: 50, Entrusted: &adminv1.Entrusted{UpToLsn: 90},
		Deposit: &adminv1.Leg{Connected: true}, Delivery: &adminv1.Leg{Connected: true, LagSeconds: new(float32(3))}}
	s.post(pki.Identity{Role: role, Name: name}, &adminv1.RelayReport{Relay: &adminv1.Relay{Spools: []*adminv1.Spool{spool}}})
}

func (s *site) backlog() (writes uint64) {
	for _, b := range s.AtSite(s.db).GetBacklogs() {
		writes += b.Writes
	}
	return writes
}

func TestReportsAge(t *testing.T) {
	s := newSite()
	s.hostUses("h1", "r1")
	s.relayHolds(pki.RoleRelay, "r1", 100)
	if w := s.AtSite(s.db); s.backlog() != 30 || w.Entrusted.GetWrites() != 20 || w.Legs[0].To != "r1" || w.Legs[1].GetLagSeconds() != 3 {
		t.Errorf("at first: %v", w)
	}
	s.clock = s.clock.Add(72 * time.Hour)
	if w := s.AtSite(s.db); s.backlog() != 30 || !w.Backlogs[0].Silent || w.Legs[1].Connected || w.Legs[1].LagSeconds != nil {
		t.Errorf("after days without a link: %v", w)
	}
	s.db.Committed.Lsn, s.db.Link = 101, &adminv1.Link{Connected: true, LastContact: timestamppb.New(s.clock)}
	if w := s.AtSite(s.db); w != nil {
		t.Errorf("the host ships, and names no relay any more: %v", w)
	}
}

// A relay lists no spool for a dead host whose writes it has delivered.
func TestLinkOfARelayWithoutItsHost(t *testing.T) {
	for _, up := range []bool{true, false} {
		s := newSite()
		s.hostUses("h1", "r1")
		s.post(pki.Identity{Role: pki.RoleRelay, Name: "r1"}, &adminv1.RelayReport{Relay: &adminv1.Relay{Link: &adminv1.Leg{Connected: up}}})
		if legs := s.AtSite(s.db).Legs; legs[0].Connected || legs[1].Connected != up {
			t.Errorf("the relay's link is up: %v, but the legs are %v", up, legs)
		}
	}
}

func TestARelayThatOnlyItsHostTellsOfIsWaitedFor(t *testing.T) {
	s := newSite()
	way := &adminv1.Way{Relays: []*adminv1.RelayUse{{Name: "r1"}}, Entrusted: &adminv1.Entrusted{UpToLsn: 90, AwaitedUntil: timestamppb.New(s.clock)}}
	s.post(pki.Identity{Role: pki.RoleSource, Name: "h1"}, &adminv1.RelayReport{Ways: map[string]*adminv1.Way{"db": way}})
	if left := s.AtSite(s.db).Backlogs; len(left) != 1 || !left[0].Silent {
		t.Errorf("while it has writes: %v", left)
	}
	s.db.Committed.Lsn = 90
	if left := s.AtSite(s.db).Backlogs; len(left) != 0 {
		t.Errorf("after they have arrived: %v", left)
	}
}

func TestWhoseReportsCount(t *testing.T) {
	s := newSite()
	for _, step := range []struct {
		name string
		do   func()
		want uint64
	}{
		{"another host says that it is the relay", func() { s.relayHolds(pki.RoleSource, "h2", 80); s.hostUses("h2", "h2") }, 0},
		{"a relay, of a host that is not heard", func() { s.relayHolds(pki.RoleRelay, "r1", 100) }, 30},
		{"a host with the relay's name", func() { s.relayHolds(pki.RoleSource, "r1", 500) }, 30},
		{"the host names the other host", func() { s.hostUses("h1", "h2") }, 10},
		{"a later epoch", func() { s.db.Epoch = 3 }, 0},
		{"another group of that name", func() { s.db.Epoch, s.db.Uuid = 1, "01234567" }, 0},
	} {
		if step.do(); s.backlog() != step.want {
			t.Errorf("%s: %d writes, want %d", step.name, s.backlog(), step.want)
		}
	}
}

func TestMeter(t *testing.T) {
	var m Meter
	for _, c := range []struct{ second, count, rate int64 }{{0, 500, -1}, {2, 700, 100}, {3, 900, 100}, {6, 1500, 200}, {8, 10, -1}, {10, 10, 0}, {99, 50, -1}} {
		got := int64(-1)
		if r := m.Rate("x", uint64(c.count), time.Unix(c.second, 0)); r != nil {
			got = int64(*r)
		}
		if got != c.rate {
			t.Errorf("%+v: %d", c, got)
		}
	}
}
