package service

import (
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// watchInterval is how long a snapshot serves all watchers.
const watchInterval = 500 * time.Millisecond

// watch streams the changes of the site. Nothing is done while nobody watches, and nothing
// is queued: a slow watcher skips snapshots.
type watch struct {
	status *status
	life   context.Context
	end    context.CancelFunc

	mu      sync.Mutex
	last    *snapshot
	writers map[string]*remoteWriter // by Group.writer
}

// remoteWriter is what another node has said of the reverse replication that it ships.
type remoteWriter struct {
	asking  bool
	heard   time.Time
	reverse map[string]*adminv1.Reverse
}

// snapshot is the site at one moment. It is never changed, and shares with the one before
// it the messages that are equal: a watcher compares pointers.
type snapshot struct {
	expires time.Time
	site    *adminv1.GetStatusResponse
	groups  map[string]*adminv1.Group
	topics  map[string]uint64 // differs when the topic has changed
}

func newWatch(s *status) *watch {
	w := &watch{status: s, last: &snapshot{}, writers: map[string]*remoteWriter{}}
	w.life, w.end = context.WithCancel(context.Background())
	return w
}

// WatchSite sends everything, and then what changes, until the caller or the daemon ends.
func (w *watch) WatchSite(ctx context.Context, _ *adminv1.WatchSiteRequest, out *connect.ServerStream[adminv1.WatchSiteResponse]) error {
	for sent := (&snapshot{}); ; {
		now, err := w.current()
		if err != nil {
			return err
		}
		if err := out.Send(now.since(sent)); err != nil {
			return err
		}
		sent = now
		select {
		case <-ctx.Done():
			return nil
		case <-w.life.Done():
			return &redoubt.Error{Op: "get live status updates from node", Object: w.status.node.Name, Err: fmt.Errorf("redoubtd is shutting down: %w", redoubt.ErrUnavailable), Hint: "try again, or use another node"}
		case <-time.After(time.Until(now.expires)):
		}
	}
}

// current returns the last snapshot, or takes one if that has expired.
func (w *watch) current() (*snapshot, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Now().Before(w.last.expires) {
		return w.last, nil
	}
	topics := w.topics()
	site, err := w.status.describe(nil, func(groups []*adminv1.Group) {
		for _, g := range groups {
			if g.Reverse == nil && g.State == states.ReverseReplicating {
				g.Reverse = w.reverse(g)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	site.Groups = slices.DeleteFunc(site.Groups, func(g *adminv1.Group) bool { return g.Role != states.RoleTarget })
	w.last = w.last.next(site, topics)
	return w.last, nil
}

// reverse returns what the group's writer said last, and asks it again in the background:
// a node that hangs must not hold the stream up. The caller holds mu.
func (w *watch) reverse(g *adminv1.Group) *adminv1.Reverse {
	r := w.writers[g.Writer]
	if r == nil {
		r = &remoteWriter{}
		w.writers[g.Writer] = r
	}
	if !r.asking {
		r.asking = true
		go func() {
			reverse := w.status.reverseAtWriter(w.life, g.Id, "")
			w.mu.Lock()
			defer w.mu.Unlock()
			*r = remoteWriter{heard: time.Now(), reverse: reverse}
		}()
	}
	if time.Since(r.heard) > writerPatience {
		return nil
	}
	return r.reverse[g.Id]
}

// topics fingerprints what the stream does not carry.
func (w *watch) topics() map[string]uint64 {
	t := w.status.secondary.target
	c := t.Node.Catalog()
	jobs, plans, exports, documents := fnv.New64a(), fnv.New64a(), fnv.New64a(), fnv.New64a()
	fmt.Fprintln(documents, c.DocumentRevision())
	for _, g := range c.Groups() {
		fmt.Fprintln(documents, g.ID, g.Source)
		if j, ok := c.Job(g.ID, 0); ok {
			fmt.Fprintln(jobs, g.ID, j.ID, j.State, j.Step, j.Done, j.Term)
		}
	}
	for _, p := range c.RecoveryPlans() {
		fmt.Fprintln(plans, p.Name, p.Version)
		for _, r := range c.Runs(p.Name) {
			fmt.Fprintln(plans, r.Record())
		}
	}
	for _, in := range t.Exports.Instances() {
		fmt.Fprintln(exports, in.Group, in.ID, in.Point)
	}
	return map[string]uint64{"jobs": jobs.Sum64(), "plans": plans.Sum64(), "exports": exports.Sum64(),
		"hosts": documents.Sum64(), "policies": documents.Sum64(), "links": documents.Sum64()}
}

// next makes a status the snapshot after s. What changes although nothing happens is left out.
func (s *snapshot) next(site *adminv1.GetStatusResponse, topics map[string]uint64) *snapshot {
	n := &snapshot{expires: time.Now().Add(watchInterval), groups: make(map[string]*adminv1.Group, len(site.Groups)), topics: topics}
	for _, g := range site.Groups {
		g.Figures = nil
		for _, d := range g.Disks {
			d.Figures = nil
		}
		if g.Journal != nil {
			g.Journal.Figures = nil
		}
		if g.Link.GetConnected() {
			g.Link.LastContact = nil
		}
		n.groups[g.Id] = reuse(s.groups[g.Id], g)
	}
	site.Groups, site.Node.Now = nil, nil
	for _, node := range site.Cluster {
		if node.RaftIndex = 0; node.Alive {
			node.LastContact = nil
		}
	}
	n.site = reuse(s.site, site)
	return n
}

func reuse[M proto.Message](old, now M) M {
	if proto.Equal(old, now) {
		return old
	}
	return now
}

// since returns what a watcher that has old lacks.
func (s *snapshot) since(old *snapshot) *adminv1.WatchSiteResponse {
	out := &adminv1.WatchSiteResponse{Now: timestamppb.Now()}
	if s.site != old.site {
		out.Site = s.site
	}
	for id, g := range s.groups {
		if g != old.groups[id] {
			out.Groups = append(out.Groups, g)
		}
	}
	for id := range old.groups {
		if s.groups[id] == nil {
			out.RemovedGroups = append(out.RemovedGroups, id)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(s.topics)) {
		if s.topics[topic] != old.topics[topic] {
			out.Changed = append(out.Changed, topic)
		}
	}
	return out
}
