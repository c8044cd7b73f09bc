package repair

import (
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

// mover takes over the shards that the catalog plans to move here, and lets go
// of those that have moved elsewhere. One goroutine does both, so that a shard
// that is planned to come back is never deleted after it was found here.
type mover struct {
	r    *Repairer
	away uint64 // how far the node's own log was tidied, by NodeInfo.Away
	tidy bool   // since the start

	again time.Time // when the shards that Options.Keep held back are looked at again; zero if there are none

	nextLost time.Time // takeOverLost does nothing before then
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
		in := r.o.Catalog.MovesTo(r.o.Self, catalog.MaxBatch)
		for len(in) > 0 && r.ctx.Err() == nil {
			n := min(len(in), moveBatch)
			m.takeOver(in[:n])
			in = in[n:]
		}
		m.letGo()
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

// takeOver makes shards that shall come here durable and tells the cluster.
func (m *mover) takeOver(in []catalog.Incoming) {
	r := m.r
	done := catalog.FinishMoves{Node: r.o.Self}
	done.Shards, _ = r.fetchAll(in, m.fetch) // the moves that failed stay planned
	if len(done.Shards) == 0 || r.ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, tellTimeout)
	defer cancel()
	if _, err := r.o.Cluster.Propose(ctx, done); err != nil && r.ctx.Err() == nil {
		r.o.Logger.Warn("cannot record moved shards in the catalog; will retry", "shards", len(done.Shards), "err", err)
	}
	for i := range in { // FinishMoves lists a shard as whole.
		sr := index.Series{Group: in[i].Group, UUID: in[i].UUID, Epoch: in[i].Epoch}
		if id := shards.ID(sr, &in[i].Segment, int(in[i].Shard)); r.o.Log.IsDamaged(id) {
			_ = r.Rotten(id, func() error { return nil })
		}
	}
}

// fetch gets the shard from its present home, or computes it from others.
func (m *mover) fetch(in *catalog.Incoming) error {
	r := m.r
	sr := index.Series{Group: in.Group, UUID: in.UUID, Epoch: in.Epoch}
	sg, i := &in.Segment, int(in.Shard)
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
	err := r.repairShard(r.ctx, sr, sg, i)
	if errors.Is(err, errPartlyLost) {
		return nil // All that is left has moved.
	}
	if err != nil && r.ctx.Err() == nil {
		r.o.Logger.Debug("cannot rebuild a shard that is moving to this node; will retry", "segment", shards.SegmentName(sr, sg.Ordinal), "shard", i, "err", err)
	}
	return err
}

// fetchChecked is fetch for a group with a retention lock. It cuts the shard from the whole delta,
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
