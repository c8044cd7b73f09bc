package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

var errTooFewWhole = errors.New("too few shards are whole")

// mover takes over the shards that the catalog plans to move here, and lets go
// of those that have moved elsewhere. One goroutine does both, so that a shard
// that is planned to come back is never deleted after it was found here.
type mover struct {
	r    *Repairer
	away uint64 // how far the node's own log was tidied, by NodeInfo.Away
	tidy bool   // since the start

	again time.Time // when the shards that Options.Keep held back are looked at again; zero if there are none

	nextLost time.Time // takeOverLost does nothing before then
	nextMove time.Time // nor does takeOverPlanned
}

const (
	moveBatch    = 64 // shards that become known as stored with one proposal
	moveParallel = 4  // shards that are fetched at once

	keptTicks = 1200 // until shards that were held back are looked at again: ten minutes
)

func (m *mover) loop() {
	r := m.r
	for range uptime.Aligned(r.ctx, r.o.Tick) {
		if r.o.Log.Err() != nil {
			continue // it takes no shards, and no deletes either
		}
		m.takeOverLost()
		m.takeOverPlanned()
		m.letGo()
	}
}

// takeOverPlanned tries all moves to this node once. If none succeeds, it logs why, and pauses.
func (m *mover) takeOverPlanned() {
	r := m.r
	if time.Now().Before(m.nextMove) {
		return
	}
	var moved int
	var last error
	planned := r.o.Catalog.MovesTo(r.o.Self, catalog.MaxBatch)
	for in := range slices.Chunk(planned, moveBatch) {
		n, err := m.takeOver(in)
		moved, last = moved+n, cmp.Or(err, last)
	}
	if moved == 0 && last != nil && r.ctx.Err() == nil {
		r.o.Logger.Warn("cannot move shards to this node; will retry", "shards", len(planned), "err", last, "hint", redoubt.Hint(last))
		m.nextMove = time.Now().Add(sweepTicks * r.o.Tick)
	}
}

// fetchAll calls fetch for several shards at once. It returns those that are durable, and one of
// the errors.
func (r *Repairer) fetchAll(in []catalog.Incoming, fetch func(*catalog.Incoming) error) (stored []catalog.ShardOf, last error) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, moveParallel)
	for i := range in {
		if r.ctx.Err() != nil {
			break
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			err := fetch(&in[i])
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				last = err
				return
			}
			stored = append(stored, catalog.ShardOf{ShardRef: in[i].ShardRef, CRC: in[i].Segment.CRC})
		})
	}
	wg.Wait()
	return stored, last
}

// takeOver makes shards that shall come here durable and tells the cluster. It returns their number,
// and an error of the others, whose moves stay planned.
func (m *mover) takeOver(in []catalog.Incoming) (moved int, last error) {
	r := m.r
	done := catalog.FinishMoves{Node: r.o.Self}
	done.Shards, last = r.fetchAll(in, m.fetch)
	if len(done.Shards) == 0 || r.ctx.Err() != nil {
		return 0, last
	}
	var incomplete []catalog.ShardOf
	for i := range in {
		of := catalog.ShardOf{ShardRef: in[i].ShardRef, CRC: in[i].Segment.CRC}
		id := shards.ID(index.Series{Group: in[i].Group, UUID: in[i].UUID, Epoch: in[i].Epoch}, &in[i].Segment, int(in[i].Shard))
		if has, _ := r.o.Log.Has(id); (!has || r.o.Log.IsDamaged(id)) && slices.Contains(done.Shards, of) {
			incomplete = append(incomplete, of)
		}
	}
	ctx, cancel := context.WithTimeout(r.ctx, tellTimeout)
	defer cancel()
	if _, err := r.o.Cluster.Propose(ctx, done); err != nil && r.ctx.Err() == nil {
		r.o.Logger.Warn("cannot record moved shards in the catalog; will retry", "shards", len(done.Shards), "err", err)
	}
	r.tell(incomplete, true) // FinishMoves has listed them as whole.
	return len(done.Shards), last
}

// fetch stores a shard that moves here, or as much of it as is left.
func (m *mover) fetch(in *catalog.Incoming) error {
	sr, sg, i := index.Series{Group: in.Group, UUID: in.UUID, Epoch: in.Epoch}, &in.Segment, int(in.Shard)
	err := m.fetchWhole(in, sr)
	if err != nil && sg.Lost() {
		err = m.r.takeRemains(sr, sg, i, i)
	}
	if err != nil && !errors.Is(err, errPartlyLost) {
		return &redoubt.Error{Op: "move a shard of segment", Object: shards.SegmentName(sr, sg.Ordinal), Err: err}
	}
	return nil
}

// fetchWhole gets the shard from its present home, or computes it from others.
func (m *mover) fetchWhole(in *catalog.Incoming, sr index.Series) error {
	r, sg, i := m.r, &in.Segment, int(in.Shard)
	id := shards.ID(sr, sg, i)
	if _, locked := r.o.Catalog.Lock(in.Group); locked {
		return m.fetchChecked(sr, sg, i)
	}
	if has, err := r.has(sr, sg, i); err != nil || has {
		return err
	}
	if r.o.Shards.WorthAsking(sg, i) {
		if err := r.pace.Wait(r.ctx, int64(sg.ShardSize)); err != nil {
			return err
		}
		if err := m.copyShard(sr, sg, i, id); err == nil {
			r.moved.Add(1)
			r.movedBytes.Add(uint64(sg.ShardSize))
			return nil
		} else if r.ctx.Err() == nil {
			r.o.Logger.Debug("cannot copy a shard from its current node; rebuilding it from the other shards instead", "segment", shards.SegmentName(sr, sg.Ordinal), "shard", i, "node", in.From, "err", err)
		}
	}
	if sg.Lost() {
		return errTooFewWhole
	}
	return r.repairShard(r.ctx, sr, sg, i)
}

// fetchChecked is fetchWhole for a group with a retention lock. It cuts the shard from the whole delta,
// which it can verify, and so trusts neither the shard's present node nor a copy that is here already.
func (m *mover) fetchChecked(sr index.Series, sg *catalog.Segment, i int) error {
	r := m.r
	if err := r.pace.Wait(r.ctx, int64(sg.ShardSize)); err != nil {
		return err
	}
	d, err := r.Delta(r.ctx, sr, sg)
	if err != nil {
		return err
	}
	all, own, err := r.o.Shards.Split(d.Encoded(), int(sg.K), int(sg.M))
	if err != nil {
		return err
	}
	sh := &segment.Shard{ID: shards.ID(sr, sg, i), K: sg.K, M: sg.M, Size: sg.Size, Head: d.Encoded()[:d.HeadLen()], Data: all[i]}
	if err = r.put(r.ctx, sh); errors.Is(err, redoubt.ErrExists) {
		if err = r.o.Log.Delete(r.ctx, sh.ID); err == nil {
			err = r.put(r.ctx, sh)
		}
	}
	if err != nil {
		return err
	}
	for _, b := range own {
		slab.Put(b)
	}
	r.moved.Add(1)
	r.movedBytes.Add(uint64(sg.ShardSize))
	return nil
}

func (m *mover) copyShard(sr index.Series, sg *catalog.Segment, i int, id segment.ID) error {
	r := m.r
	head, err := r.o.Shards.Head(r.ctx, sr, sg)
	if err != nil {
		return err
	}
	b, err := r.o.Shards.ReadShard(r.ctx, sr, sg, i, 0, sg.ShardSize)
	if err != nil {
		return err
	}
	return r.put(r.ctx, &segment.Shard{ID: id, K: sg.K, M: sg.M, Size: sg.Size, Head: head.Encoded(), Data: b})
}

// isLost reports whether a shard belongs to a lost segment, of which it may hold the last good parts.
func (r *Repairer) isLost(id segment.ID) bool {
	sg, err := r.o.Shards.Segment(index.Series{Group: id.Group, UUID: id.UUID, Epoch: id.Epoch}, id.Ordinal)
	return err == nil && sg.Lost()
}

// letGo deletes the shards that have a home elsewhere now. It looks at the
// whole log, but only after something went away.
func (m *mover) letGo() {
	r := m.r
	me, _ := r.o.Catalog.Node(r.o.Self)
	due := !m.again.IsZero() && time.Now().After(m.again)
	if m.tidy && me.Away == m.away && !due || me.Away == 0 {
		return
	}
	var gone []segment.ID
	err := r.o.Log.Each(func(info segment.Info) bool {
		ref := catalog.ShardRef{Group: info.ID.Group, Epoch: info.ID.Epoch, Ordinal: info.ID.Ordinal, Shard: info.ID.Shard}
		if holds, known := r.o.Catalog.Holds(r.o.Self, ref, info.ID.CRC); known && !holds && !r.isLost(info.ID) {
			gone = append(gone, info.ID)
		}
		return r.ctx.Err() == nil
	})
	if err != nil {
		if r.ctx.Err() == nil {
			r.o.Logger.Warn("cannot list the shards that have moved to other nodes; will retry", "err", err)
		}
		return
	}
	m.again = time.Time{}
	gone = slices.DeleteFunc(gone, func(id segment.ID) bool {
		keep := r.o.Keep != nil && r.o.Keep(r.ctx, id)
		if keep {
			m.again = time.Now().Add(keptTicks * r.o.Tick)
		}
		return keep
	})
	for len(gone) > 0 {
		n := min(len(gone), moveBatch)
		if err := r.o.Log.Delete(r.ctx, gone[:n]...); err != nil {
			if r.ctx.Err() == nil {
				r.o.Logger.Warn("cannot delete shards that have moved to other nodes; will retry", "shards", len(gone), "err", err)
			}
			return
		}
		gone = gone[n:]
	}
	m.tidy, m.away = true, me.Away
}
