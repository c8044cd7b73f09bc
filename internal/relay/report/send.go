package report

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// How often reports are made. One that fails is not told of: its absence is what the others show.
const (
	localInterval = 2 * time.Second // within the primary site
	relayInterval = 5 * time.Second // over the link
	hostInterval  = time.Minute     // over the link, while nothing changes
)

// What a relay tells the site of its spools.
const (
	maxSpools  = 1000 // the largest
	uuidPrefix = 6    // enough to tell a group from an earlier one of its name
)

// Ways returns what a host knows by itself of the ways of its groups, by group.
type Ways func() map[string]*adminv1.Way

// Exchange tells a relay the ways of this host, and posts its answers, until ctx is done.
func (b *Board) Exchange(ctx context.Context, name string, relay rpc.CallFunc, ways Ways) {
	for ; ctx.Err() == nil; _ = uptime.Sleep(ctx, localInterval) {
		var answer envelope
		if relay(ctx, method, pack(&adminv1.RelayReport{Ways: ways()}), &answer) != nil {
			b.miss(name)
		} else if r, err := answer.unpack(); err == nil {
			b.post(pki.Identity{Role: pki.RoleRelay, Name: name}, r)
		}
	}
}

// OfRelay tells the site what describe returns, until ctx is done.
func OfRelay(ctx context.Context, site rpc.CallFunc, describe func() *adminv1.Relay) {
	for ; ctx.Err() == nil; _ = uptime.Sleep(ctx, relayInterval) {
		_ = site(ctx, method, brief(describe()), &envelope{})
	}
}

func brief(r *adminv1.Relay) envelope {
	if len(r.Spools) > maxSpools {
		slices.SortStableFunc(r.Spools, func(a, b *adminv1.Spool) int { return cmp.Compare(b.Bytes, a.Bytes) })
		r.Spools = r.Spools[:maxSpools]
	}
	for _, s := range r.Spools {
		s.Uuid = s.Uuid[:min(len(s.Uuid), uuidPrefix)]
	}
	return pack(&adminv1.RelayReport{Relay: r})
}

// OfHost tells the site which relays this host uses and which fail it, until ctx is done.
// Figures go by way of the relay.
func OfHost(ctx context.Context, site rpc.CallFunc, ways Ways) {
	var told *adminv1.RelayReport
	var at time.Time
	for uptime.Sleep(ctx, localInterval) == nil {
		r := &adminv1.RelayReport{Ways: ways()}
		for _, w := range r.Ways {
			if w.Legs = nil; w.Entrusted.GetAwaitedUntil() == nil {
				w.Entrusted = nil
			}
		}
		if proto.Equal(r, told) && time.Since(at) < hostInterval {
			continue
		}
		if site(ctx, method, pack(r), &envelope{}) == nil {
			told, at = r, time.Now()
		} else {
			_ = uptime.Sleep(ctx, relayInterval)
		}
	}
}
