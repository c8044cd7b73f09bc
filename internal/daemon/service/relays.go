package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/relay"
	"github.com/redoubt-dr/redoubt/internal/relay/report"
)

// longestForecast is from where on a relay counts as not filling.
const longestForecast = 365 * 24 * time.Hour

// relays describes this relay, and those that report to this daemon.
type relays struct {
	name  string
	relay *relay.Relay // nil without the role
	board *report.Board
	meter report.Meter
}

// Reports is where the reports of hosts and relays have to go to be shown.
func (s *relays) Reports() *report.Board { return s.board }

// DropSpool deletes what this relay holds of a group.
func (s *relays) DropSpool(_ context.Context, r *adminv1.DropSpoolRequest) (*adminv1.DropSpoolResponse, error) {
	n, err := s.relay.Drop(r.GetHost(), r.GetGroup(), r.GetForce())
	return &adminv1.DropSpoolResponse{Bytes: uint64(n)}, err
}

// DescribeRelay returns the status of this daemon's role relay, without its health.
func (s *relays) DescribeRelay() *adminv1.Relay {
	st, now := s.relay.Status(), time.Now()
	out := &adminv1.Relay{Name: s.name, RoomBytes: uint64(st.Room), UsedBytes: uint64(st.Used), Full: st.Full, Lost: st.Lost,
		LimitBytesPerSecond: uint64(st.Link.Limit), OfferedBytes: uint64(st.Link.Offered), SharedBytes: uint64(st.Link.Shared), SentBytes: uint64(st.Link.Sent)}
	if st.FullIn > 0 && st.FullIn < longestForecast {
		out.LastsSeconds = new(float32(st.FullIn.Seconds()))
	}
	var oldest float32
	for _, g := range st.Groups {
		rate := func(leg string, bytes int64) *uint64 {
			return s.meter.Rate(fmt.Sprintln(leg, g.Host, g.UUID, g.Epoch), uint64(bytes), now)
		}
		spool := &adminv1.Spool{Host: g.Host, Group: string(g.Group), Uuid: g.UUID, Epoch: uint64(g.Epoch),
			HeldLsn: uint64(g.Held), CommittedLsn: uint64(g.Committed), Bytes: uint64(g.Bytes), Full: g.Full, Stranded: g.Stranded,
			Entrusted: &adminv1.Entrusted{UpToLsn: uint64(g.Entrusted)},
			Deposit:   &adminv1.Leg{Connected: g.Connected, BytesPerSecond: rate("in", g.Received)},
			Delivery:  &adminv1.Leg{Connected: st.Link.Connected && g.Refused == "", LagSeconds: legLag(g.Oldest), Error: g.Refused, HeldBy: g.HeldBy, BytesPerSecond: rate("out", g.Sent)},
		}
		if out.Spools = append(out.Spools, spool); !g.Stranded {
			oldest = max(oldest, *spool.Delivery.LagSeconds)
		}
	}
	out.Link = &adminv1.Leg{From: s.name, To: cmp.Or(netmux.Split(st.Link.Gateway)), Connected: st.Link.Connected, LagSeconds: &oldest, BytesPerSecond: s.meter.Rate("link", out.SentBytes, now)}
	out.Link.Error = errorText(st.Link.Err)
	s.board.Annotate(out)
	return out
}

func legLag(oldest time.Time) *float32 { return new(float32(*lag(oldest))) }

// listRelays returns this relay first. A silent one is left out unless one of the groups has it
// on its way: it may be gone for good.
func (s *relays) listRelays(groups []*adminv1.Group, want string) []*adminv1.Relay {
	named := map[string]bool{}
	for _, g := range groups {
		for _, u := range g.GetWay().GetRelays() {
			named[u.Name] = true
		}
	}
	out := slices.DeleteFunc(s.board.Relays(), func(r *adminv1.Relay) bool {
		self, onlyIfUsed := s.relay != nil && r.Name == s.name, r.Silent || want != ""
		return self || onlyIfUsed && !named[r.Name]
	})
	if s.relay != nil {
		out = slices.Insert(out, 0, s.DescribeRelay())
	}
	for _, r := range out {
		r.Spools = slices.DeleteFunc(r.Spools, func(s *adminv1.Spool) bool { return want != "" && s.Group != want })
		r.Health = admin.RelayHealth(r)
	}
	return out
}
