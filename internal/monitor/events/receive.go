package events

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// Cluster is the part of cluster.Node that the log needs.
type Cluster interface {
	Catalog() *catalog.Catalog
	Barrier(context.Context) error
	Amend(context.Context, func(*catalog.Catalog) ([]catalog.Document, error)) error
}

// An allowance is a token bucket.
type allowance struct {
	burst int
	every time.Duration // between new tokens
}

// hostAllowance limits the events that one host can cause: a million take more than half a year.
var hostAllowance = allowance{burst: 10_000, every: 20 * time.Second}

// left returns how many tokens there are now, if the bucket will be full again at the given time.
func (a allowance) left(full, now time.Time) int {
	if !full.After(now) {
		return a.burst
	}
	return max(0, a.burst-1-int((full.Sub(now)-1)/a.every))
}

// spend takes n tokens, and returns when the bucket will be full again.
func (a allowance) spend(full, now time.Time, n int) time.Time {
	if full.Before(now) {
		full = now
	}
	return full.Add(time.Duration(n) * a.every)
}

// sender is what the log remembers of a daemon that delivers events.
type sender struct {
	Streams []progress `json:"streams"` // the most recently used last
	Full    time.Time  `json:"full,omitzero"`
}

type progress struct {
	Stream string `json:"stream"`
	Serial uint64 `json:"serial"`
}

const (
	maxStreams = 8
	// costBytes is the size for which an event counts once more against its host's allowance.
	costBytes = 256

	methodDeliver = "events.deliver"
)

var senderTable = document.Versioned[sender](catalog.LogPrefix + "events-sender")

// DeliverTo returns the DeliverFunc of a node of the secondary site.
func DeliverTo(c Cluster, node string) DeliverFunc {
	return func(ctx context.Context, b Batch) (uint64, error) {
		return receive(ctx, c, pki.Identity{Role: pki.RoleTarget, Name: node}, b)
	}
}

// DeliverThrough returns the DeliverFunc of any other daemon. ServeHosts answers its calls.
func DeliverThrough(call rpc.CallFunc) DeliverFunc {
	return func(ctx context.Context, b Batch) (stored uint64, err error) {
		err = call(ctx, methodDeliver, b, &stored)
		return stored, err
	}
}

// ServeHosts accepts the events of hosts. It trusts a host only to report its own actions, at a
// limited rate and one call at a time.
func ServeHosts(s *rpc.Server, c Cluster) {
	var busy sync.Map
	// Of concurrent appends all but one are proposed again, so the hosts that return after an outage
	// would cause a quadratic number of Raft commands if they did not take turns.
	turn := make(chan struct{}, 1)
	rpc.HandleJSON(s, methodDeliver, func(ctx context.Context, peer pki.Identity, b Batch) (uint64, error) {
		if _, taken := busy.LoadOrStore(peer.String(), true); taken {
			return 0, fmt.Errorf("an earlier delivery is still in progress: %w", redoubt.ErrUnavailable)
		}
		defer busy.Delete(peer.String())
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
		case <-ctx.Done():
			return 0, ctx.Err()
		}
		ctx, cancel := context.WithTimeout(ctx, deliverTimeout)
		defer cancel()
		return receiveFromHost(ctx, c, peer, b)
	})
}

func receiveFromHost(ctx context.Context, c Cluster, peer pki.Identity, b Batch) (uint64, error) {
	if len(b.Events) > MaxBatch || b.First == 0 || b.Stream == "" || len(b.Stream) > 64 {
		return 0, fmt.Errorf("the batch of events is malformed: %w", redoubt.ErrInvalid)
	}
	now := time.Now()
	for i := range b.Events {
		e := &b.Events[i]
		if e.Node = peer.Name; e.Time.After(now) {
			e.Time = now
		}
		if e.Kind != KindAlert && (e.Kind != KindLog || e.Action != actionOmit) {
			e.Kind = KindAction
		}
	}
	return receive(ctx, c, peer, b)
}

// receive appends the events of b that the log lacks. The sender's progress is committed with them.
func receive(ctx context.Context, c Cluster, from pki.Identity, b Batch) (stored uint64, err error) {
	err = c.Amend(ctx, func(cat *catalog.Catalog) ([]catalog.Document, error) {
		doc := cat.Document(senderTable.Kind, from.String())
		s, _ := senderTable.Decode(doc) // If it is damaged, a repeated event is better than none.
		if s == nil {
			s = &sender{}
		}
		stored = b.First - 1
		if i := slices.IndexFunc(s.Streams, func(p progress) bool { return p.Stream == b.Stream }); i >= 0 {
			stored = max(stored, s.Streams[i].Serial)
			s.Streams = slices.Delete(s.Streams, i, i+1)
		}
		var list []Event
		now := time.Now()
		for _, e := range b.Events[min(stored-(b.First-1), uint64(len(b.Events))):] {
			e = e.clean()
			if from.Role != pki.RoleTarget {
				if hostAllowance.left(s.Full, now) == 0 {
					break // The rest waits in the host's spool.
				}
				s.Full = hostAllowance.spend(s.Full, now, 1+len(e.appendRecord(nil))/costBytes)
			}
			list = append(list, e)
		}
		docs, err := Append(cat, list)
		if len(docs) == 0 || err != nil {
			return nil, err
		}
		stored += uint64(len(list))
		s.Streams = append(s.Streams[max(0, len(s.Streams)+1-maxStreams):], progress{b.Stream, stored})
		doc.Body, err = senderTable.Encode(s)
		return append(docs, doc), err
	})
	return stored, err
}
