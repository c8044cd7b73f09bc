package shards

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// methodHave asks a node which shards it can serve.
const methodHave = "target.have" // haveRequest -> one byte for each shard, 1 if the node has it

const (
	// surveyBatch is how many segments one request covers.
	surveyBatch = 1024
	// downWait is how long a survey waits for a node that is already thought to be down.
	downWait = 150 * time.Millisecond
)

type haveRequest struct {
	Series index.Series
	Shards []shardName
}

type shardName struct {
	Ordinal uint64 `json:"o"`
	Shard   uint8  `json:"s"`
	CRC     uint32 `json:"c"`
}

// Survey finds the segments of a group that cannot be read now, by asking the nodes which shards
// they have. The catalog alone cannot tell, because it counts the shards of a node that is down, or
// has lost its key or its files, as stored. A Survey must not be used concurrently.
type Survey struct {
	site    *Site
	group   *catalog.Group
	alive   func(redoubt.NodeID) bool
	next    map[redoubt.Epoch]uint64 // the ordinal up to which the nodes have been asked
	missing map[surveyed]bool
	failed  map[redoubt.NodeID]int // calls that have failed in a row
}

type surveyed struct {
	epoch   redoubt.Epoch
	ordinal uint64
}

// surveyAttempts is 2 because the first call to a restarted node can fail.
const surveyAttempts = 2

// Survey returns a survey that has not asked any node yet. alive reports whether a node sends heartbeats.
func (s *Site) Survey(g *catalog.Group, alive func(redoubt.NodeID) bool) *Survey {
	return &Survey{site: s, group: g, alive: alive, next: map[redoubt.Epoch]uint64{}, missing: map[surveyed]bool{}, failed: map[redoubt.NodeID]int{}}
}

// Extend surveys the segments up to p, oldest first, and then the packs. It stops early at the time
// until, unless that is zero, and reports whether it has finished.
func (v *Survey) Extend(ctx context.Context, p redoubt.Position, until time.Time) (finished bool) {
	c, packs := v.site.o.Catalog, v.group.PackEpoch()
	var todo []catalog.Work
	for _, st := range slices.Backward(v.group.Lineage.Path(p)) {
		if last, ok := c.FindSegment(v.group.ID, st.Epoch, st.To); ok {
			todo = append(todo, catalog.Work{Epoch: st.Epoch, To: last.Ordinal + 1})
		}
	}
	for _, w := range append(todo, catalog.Work{Epoch: packs, To: c.SegmentCount(v.group.ID, packs)}) {
		for v.next[w.Epoch] < w.To {
			if len(v.next) > 0 && !until.IsZero() && time.Now().After(until) {
				return false
			}
			missing, next := v.nextBatch(ctx, w.Epoch)
			// A segment that was just moved or thinned also seems to be missing, so ask again.
			if len(missing) > 0 && v.site.o.Cluster.Barrier(ctx) == nil {
				missing, next = v.nextBatch(ctx, w.Epoch)
			}
			if next <= v.next[w.Epoch] || ctx.Err() != nil {
				return false
			}
			for _, ordinal := range missing {
				v.missing[surveyed{w.Epoch, ordinal}] = true
			}
			v.next[w.Epoch] = next
		}
	}
	return true
}

// AnyMissing reports whether the survey has found a segment that cannot be read.
func (v *Survey) AnyMissing() bool { return len(v.missing) > 0 }

// Missing reports whether too few shards of a segment are available. If the survey has not reached
// the segment, it goes by the manifest and by which nodes respond.
func (v *Survey) Missing(e redoubt.Epoch, ordinal uint64) bool {
	if ordinal < v.next[e] {
		return v.missing[surveyed{e, ordinal}]
	}
	sg, err := v.site.Segment(SeriesOf(v.group, e), ordinal)
	available := 0
	for i, n := range sg.Nodes {
		if sg.Stored&(1<<i) != 0 && !v.Silent(n) {
			available++
		}
	}
	return err != nil || available < int(sg.K)
}

// Silent reports whether a node has failed to answer the survey, or is otherwise thought to be down.
func (v *Survey) Silent(n redoubt.NodeID) bool {
	if failures, asked := v.failed[n]; asked || n == v.site.o.Self {
		return failures > 0
	}
	return !v.alive(n) || !v.site.o.Peers.Answers(n)
}

// nextBatch asks all nodes at once about the next segments of an epoch. It returns the ordinals of those
// that are missing, and the one after them all.
// It returns as soon as every segment has enough shards, so a node that hangs delays it only if
// that node's shards are needed.
func (v *Survey) nextBatch(ctx context.Context, e redoubt.Epoch) (missing []uint64, next uint64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	next = v.site.o.Catalog.SegmentCount(v.group.ID, e)
	segments := v.site.o.Catalog.SegmentsLeft(v.group.ID, e, v.next[e], surveyBatch)
	if n := len(segments); n > 0 && (n == surveyBatch || segments[n-1].Ordinal >= next) {
		next = segments[n-1].Ordinal + 1
	}
	needed := make([]int, len(segments))
	held := map[redoubt.NodeID][]shardName{}
	for i, sg := range segments {
		if sg.Lost() {
			continue
		}
		needed[i] = int(sg.K)
		for shard, n := range sg.Nodes {
			held[n] = append(held[n], shardName{sg.Ordinal, uint8(shard), sg.CRC})
		}
	}
	maps.DeleteFunc(held, func(n redoubt.NodeID, _ []shardName) bool { return v.failed[n] >= surveyAttempts })
	type answer struct {
		node redoubt.NodeID
		has  []byte
		err  error
	}
	answers := make(chan answer, len(held))
	for n, names := range held {
		down := v.Silent(n)
		go func() {
			has, err := v.site.askHave(ctx, n, haveRequest{SeriesOf(v.group, e), names}, down)
			answers <- answer{n, has, err}
		}()
	}
	for left := len(held); left > 0 && slices.Max(needed) > 0; left-- {
		a := <-answers
		_, member := v.site.o.Catalog.Node(a.node)
		// A node that cannot open files now has lost nothing.
		trustManifest := member && redoubt.IsExhausted(a.err)
		if a.err != nil && !trustManifest {
			v.failed[a.node]++
			continue
		}
		v.failed[a.node] = 0
		for j, name := range held[a.node] {
			i, _ := slices.BinarySearchFunc(segments, name.Ordinal, func(sg catalog.Segment, ordinal uint64) int { return cmp.Compare(sg.Ordinal, ordinal) })
			has := segments[i].Stored&(1<<name.Shard) != 0
			if !trustManifest {
				has = a.has[j] == 1
			}
			if has {
				needed[i]--
			}
		}
	}
	for i := range segments {
		if needed[i] > 0 || segments[i].Lost() {
			missing = append(missing, segments[i].Ordinal)
		}
	}
	return missing, next
}

func (s *Site) askHave(ctx context.Context, n redoubt.NodeID, r haveRequest, down bool) ([]byte, error) {
	if n == s.o.Self {
		return s.have(ctx, r)
	}
	if down {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, downWait)
		defer cancel()
	}
	has, err := s.o.Peers.Read(ctx, n, methodHave, peers.Encode(r))
	if err == nil && len(has) != len(r.Shards) {
		err = fmt.Errorf("the node reported on %d shards instead of %d: %w", len(has), len(r.Shards), redoubt.ErrCorrupt)
	}
	return has, err
}

func (s *Site) serveHave(ctx context.Context, body []byte) ([]byte, error) {
	var r haveRequest
	if _, err := peers.Decode(body, &r); err != nil {
		return nil, err
	}
	return s.have(ctx, r)
}

// have looks the shards up in this node's log. It also reads from them, newest first, until a read
// succeeds, which shows that the node has its key and its storage.
func (s *Site) have(ctx context.Context, r haveRequest) ([]byte, error) {
	has := make([]byte, len(r.Shards))
	proven, lacksKey := false, false
	for i, name := range slices.Backward(r.Shards) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		id := segment.ID{Group: r.Series.Group, UUID: r.Series.UUID, Epoch: r.Series.Epoch, Ordinal: name.Ordinal, Shard: name.Shard, CRC: name.CRC}
		found, err := s.o.Log.Has(id)
		if found = found && !s.o.Log.IsDamaged(id); found && !proven {
			_, err = s.o.Log.ReadRange(id, 0, 1)
			s.noticeRot(id, err)
			lacksKey = lacksKey || errors.Is(err, secret.ErrNoKey) // Some shards may be unencrypted.
			proven = err == nil && !lacksKey
		}
		if redoubt.IsExhausted(err) {
			return nil, err
		}
		if found && err == nil {
			has[i] = 1
		}
	}
	return has, nil
}
