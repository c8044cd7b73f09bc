package report

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// AtHost adds to g.Way, which has the first leg, what the relays have reported.
func (b *Board) AtHost(g *adminv1.Group) {
	b.mu.Lock()
	defer b.mu.Unlock()
	w := g.Way
	w.Backlogs = b.backlogs(g, w)
	if name := inUse(w); name != "" {
		deposit, delivery := b.legs(g, name)
		w.Legs[0].BytesPerSecond = deposit.BytesPerSecond
		w.Legs = append(w.Legs, delivery)
	}
}

// AtSite returns the way of a group as its host and the relays have reported it, nil if it has
// nothing to do with relays.
func (b *Board) AtSite(g *adminv1.Group) *adminv1.Way {
	b.mu.Lock()
	defer b.mu.Unlock()
	if g.Writer != "source/"+g.Source {
		return nil
	}
	host := b.hosts[g.Source]
	w := proto.CloneOf(host.GetWays()[g.Id])
	if w == nil || g.GetLink().GetLastContact().AsTime().Sub(host.at) > 2*hostInterval { // it names relays no more
		w = &adminv1.Way{Relays: b.claimants(g)}
	}
	if len(w.Relays) == 0 {
		return nil
	}
	w.Backlogs, w.Legs = b.backlogs(g, w), []*adminv1.Leg{Direct(g)}
	if name := inUse(w); name != "" {
		deposit, delivery := b.legs(g, name)
		w.Legs = []*adminv1.Leg{deposit, delivery}
	}
	for _, u := range w.Relays {
		w.Entrusted = cmp.Or(w.Entrusted, b.relays[u.Name].spool(g).GetEntrusted())
	}
	w.Entrusted = beyond(w.Entrusted, g.GetCommitted().GetLsn())
	return w
}

// Direct returns the one leg of a group that goes through no relay.
func Direct(g *adminv1.Group) *adminv1.Leg {
	l := &adminv1.Leg{From: g.Source, To: g.Owner, Connected: g.GetLink().GetConnected()}
	if g.LagSeconds != nil {
		l.LagSeconds = proto.Float32(float32(*g.LagSeconds))
	}
	return l
}

// claimants are the relays that say that they serve a group whose host has not named any. One
// with the certificate of another role is not believed: any host could say so.
func (b *Board) claimants(g *adminv1.Group) (out []*adminv1.RelayUse) {
	for _, name := range slices.Sorted(maps.Keys(b.relays)) {
		p := b.relays[name]
		s := p.spool(g)
		bypassed := b.silent(p) && g.GetLink().GetConnected()
		if used := s.GetDeposit().GetConnected() && !bypassed; p.role == pki.RoleRelay && (used || undelivered(g, s) > 0) {
			out = append(out, &adminv1.RelayUse{Name: name, InUse: used, Full: s.Full})
		}
	}
	return out
}

// legs returns the way of a group into a relay and out of it. Of a silent one it has no figures.
func (b *Board) legs(g *adminv1.Group, relay string) (deposit, delivery *adminv1.Leg) {
	deposit, delivery = &adminv1.Leg{}, &adminv1.Leg{}
	p := b.relays[relay]
	if s := p.spool(g); s != nil && !b.silent(p) {
		proto.Merge(deposit, s.Deposit)
		proto.Merge(delivery, s.Delivery)
	} else {
		// A relay lists no spool once the host is gone and its writes are delivered, but it still reports its link.
		deposit.Connected = g.GetLink().GetConnected()
		delivery.Connected = deposit.Connected || !b.silent(p) && p.GetRelay().GetLink().GetConnected()
	}
	deposit.From, deposit.To, delivery.From, delivery.To = g.Source, relay, relay, g.Owner
	return deposit, delivery
}

func (b *Board) backlogs(g *adminv1.Group, w *adminv1.Way) (out []*adminv1.Backlog) {
	awaited := beyond(w.Entrusted, g.GetCommitted().GetLsn()).GetAwaitedUntil() != nil // the host does not say of which
	for _, u := range w.Relays {
		p, heard := b.relays[u.Name]
		s := p.spool(g)
		l := &adminv1.Backlog{Relay: u.Name, Writes: undelivered(g, s), Silent: b.silent(p)}
		if heard {
			l.Heard = timestamppb.New(p.at)
		}
		if l.Writes > 0 {
			l.Bytes = s.Bytes
		}
		if l.Writes > 0 || awaited || u.InUse || !l.Silent { // the host may have turned to it since it reported
			out = append(out, l)
		}
	}
	return out
}

// undelivered counts the writes of a spool that can still become recovery points.
func undelivered(g *adminv1.Group, s *adminv1.Spool) uint64 {
	return s.GetHeldLsn() - min(s.GetHeldLsn(), max(s.GetCommittedLsn(), g.GetCommitted().GetLsn()))
}

// spool returns what the relay can deliver of the group's present epoch, nil if nothing.
func (p posted) spool(g *adminv1.Group) *adminv1.Spool {
	for _, s := range p.GetRelay().GetSpools() {
		if s.Group == g.Id && s.Host == g.Source && s.Epoch == g.Epoch && strings.HasPrefix(g.Uuid, s.Uuid) && !s.Stranded {
			return s
		}
	}
	return nil
}

// inUse names the first relay that takes the group's writes, if one does.
func inUse(w *adminv1.Way) string {
	if i := slices.IndexFunc(w.Relays, (*adminv1.RelayUse).GetInUse); i >= 0 {
		return w.Relays[i].Name
	}
	return ""
}
