package report

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// silentAfter is how old the last report of a relay may be.
const silentAfter = 4 * relayInterval

// Board keeps the last report of each relay and host. It is safe for concurrent use.
type Board struct {
	now func() time.Time

	mu            sync.Mutex
	relays, hosts map[string]posted
}

// posted is a report on the board.
type posted struct {
	*adminv1.RelayReport
	at   time.Time
	role pki.Role
	away bool // it was called since, in vain
}

// NewBoard returns an empty Board.
func NewBoard(now func() time.Time) *Board {
	return &Board{now: now, relays: map[string]posted{}, hosts: map[string]posted{}}
}

// post takes r over. Each speaks for itself alone.
func (b *Board) post(from pki.Identity, r *adminv1.RelayReport) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := posted{RelayReport: r, at: b.now(), role: from.Role}
	if r.Relay == nil {
		if from.Role == pki.RoleSource {
			b.hosts[from.Name] = p
		}
	} else if old := b.relays[from.Name]; old.role != pki.RoleRelay || from.Role == pki.RoleRelay || b.silent(old) { // a host may be its namesake
		b.relays[from.Name] = p
	}
}

// miss notes that a relay cannot be reached.
func (b *Board) miss(relay string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p, ok := b.relays[relay]; ok {
		p.away = true
		b.relays[relay] = p
	}
}

func (b *Board) silent(p posted) bool { return p.away || b.now().Sub(p.at) > silentAfter }

// Relays returns copies of what relays have reported, by name.
func (b *Board) Relays() (out []*adminv1.Relay) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(b.relays)) {
		p := b.relays[name]
		r := proto.CloneOf(p.Relay)
		r.Name, r.Heard, r.Silent = name, timestamppb.New(p.at), b.silent(p)
		out = append(out, r)
	}
	return out
}

// Annotate adds to the spools of this relay what only their hosts know.
func (b *Board) Annotate(r *adminv1.Relay) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range r.Spools {
		host := b.hosts[s.Host]
		w := host.GetWays()[s.Group]
		s.Entrusted = beyond(cmp.Or(w.GetEntrusted(), s.Entrusted), s.CommittedLsn)
		if legs := w.GetLegs(); len(legs) > 0 && s.GetDeposit().GetConnected() && !b.silent(host) {
			s.Deposit.LagSeconds = legs[0].LagSeconds
		}
	}
}

// beyond returns a copy of e without the writes that are committed by now, nil if none is left.
func beyond(e *adminv1.Entrusted, committed uint64) *adminv1.Entrusted {
	if e.GetUpToLsn() <= committed {
		return nil
	}
	e = proto.CloneOf(e)
	e.Writes = e.UpToLsn - committed
	return e
}
