package export

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// After a move or a takeover, the new node reads the disks from the history. A shard may be corrupt
// unnoticed, and a node may fail at any time, so the old node keeps its folder as a second copy:
//
//   - It stays until the serving node has recorded that it has all blocks (Serving.Local), and the
//     newest recovery point lacks no data.
//   - It uses only spare space. If the node needs that, the copy goes as soon as the history can
//     replace it: at once if all data has a spare shard, and otherwise after that data has been read.
//   - Meanwhile, production reads from it whatever the history cannot supply (keptread.go), and
//     stores lost data again (heal.go).
//
// The folder of a production that an operator has replaced stays only until the history can replace it.

// keptIdle is how long the files of a kept copy stay open after a read.
const keptIdle = 30 * time.Second

// keptCopies holds the closed folders of former productions, and decides when they can go.
type keptCopies struct {
	*node
	points *pointChecks

	mu      sync.Mutex
	folders map[string]*keptFolder // by path
}

// keptFolder is the closed folder of a former production.
type keptFolder struct {
	dir   string
	spec  Spec
	spare atomic.Uint64 // bytes that it would give back

	// These are guarded by the folder's lock.
	reader *keptReader // nil unless it was read lately
	used   time.Time
}

// lockFolder waits until nothing else uses the files of a closed production. No group has such a name.
func (nd *node) lockFolder(ctx context.Context, dir string) (unlock func(), err error) {
	return nd.lock(ctx, redoubt.GroupID(dir))
}

// offer lets productions read the closed folder until it is deleted or renamed, and reports whether it is new.
func (kc *keptCopies) offer(dir string, s Spec) (_ *keptFolder, added bool) {
	kc.mu.Lock()
	defer kc.mu.Unlock()
	if f := kc.folders[dir]; f != nil && f.spec.UUID == s.UUID {
		return f, false
	}
	f := &keptFolder{dir: dir, spec: s}
	kc.folders[dir] = f
	kc.wg.Go(func() { kc.watchFolder(f) })
	return f, true
}

// watchFolder closes the folder's files when they are idle, and forgets the folder when it is gone.
func (kc *keptCopies) watchFolder(f *keptFolder) {
	for gone := false; !gone; {
		stopping := uptime.Sleep(kc.ctx, uptime.UntilTick(tidyEvery)) != nil
		unlock, _ := kc.lockFolder(context.WithoutCancel(kc.ctx), f.dir) // It cannot fail.
		_, err := os.Stat(f.dir)
		if gone = stopping || errors.Is(err, fs.ErrNotExist) || !slices.Contains(kc.all(), f); gone {
			kc.forget(f)
		} else if time.Since(f.used) > keptIdle {
			f.closeReader()
		}
		unlock()
	}
}

// forget ends the offer of a folder. The caller holds its lock.
func (kc *keptCopies) forget(f *keptFolder) {
	f.closeReader()
	kc.mu.Lock()
	defer kc.mu.Unlock()
	if kc.folders[f.dir] == f {
		delete(kc.folders, f.dir)
	}
}

func (kc *keptCopies) all() []*keptFolder {
	kc.mu.Lock()
	defer kc.mu.Unlock()
	return slices.Collect(maps.Values(kc.folders))
}

// changeFolder calls change while the folder's files are closed, and no production reads them.
func (kc *keptCopies) changeFolder(f *keptFolder, change func() error) error {
	unlock, err := kc.lockFolder(kc.ctx, f.dir)
	if err != nil {
		return err
	}
	defer unlock()
	f.closeReader()
	err = change()
	if _, gone := os.Stat(f.dir); errors.Is(gone, fs.ErrNotExist) {
		kc.forget(f)
	}
	return err
}

// keptBytes returns the space that the kept copies would give back if the node needed it.
func (kc *keptCopies) keptBytes() (n uint64) {
	for _, f := range kc.all() {
		n += f.spare.Load()
	}
	return n
}

// dropWhenUnneeded deletes the folder of a former production whose writes are all stored. If the
// group may still need that copy, this happens later, in the background.
func (kc *keptCopies) dropWhenUnneeded(dir string, s Spec) error {
	f, _ := kc.offer(dir, s)
	drop := func() error { return kc.drop(dir, s) }
	if _, need := kc.need(&s); need == notNeeded {
		return kc.changeFolder(f, drop)
	}
	f.spare.Store(folderBytes(dir))
	kc.wg.Go(func() { kc.freeWhenUnneeded(f, drop) })
	return nil
}

// keepBranch offers the folder of a branch. That stays until an operator drops it, but its hydrated
// blocks go like any kept copy.
func (kc *keptCopies) keepBranch(dir string) {
	if slices.ContainsFunc(kc.all(), func(f *keptFolder) bool { return f.dir == dir }) {
		return
	}
	s, err := loadSpec(dir)
	if err != nil {
		return // The branch reports that.
	}
	if f, added := kc.offer(dir, s); added {
		kc.wg.Go(func() {
			kc.freeWhenUnneeded(f, func() error {
				discardClosedCopies(dir, s.Disks, kc.o.Logger)
				return nil
			})
		})
	}
}

// freeWhenUnneeded waits until the group can do without the folder's copy, and then calls free. If the
// daemon stops first, its next start does.
func (kc *keptCopies) freeWhenUnneeded(f *keptFolder, free func() error) {
	log := kc.o.Logger.With("group", string(f.spec.Group), "dir", f.dir)
	var notBefore time.Time
	tries, announced := 0, false
	for range uptime.NowAndAligned(kc.ctx, tidyEvery) {
		g, need := kc.need(&f.spec)
		if need == neededByNewNode && !announced {
			announced = true
			log.Info("keeping the files of former production disks until the serving node has all blocks")
		}
		if need == neededByNewNode || need != notNeeded && time.Now().Before(notBefore) {
			continue
		}
		began := time.Now()
		f.spare.Store(0) // The check may take hours, or fail.
		if err := kc.checkHistory(&g, need); err != nil {
			if tries++; tries == 1 && kc.ctx.Err() == nil {
				log.Warn("keeping the files of former production disks until the newest recovery point can be read", "err", err)
			}
			notBefore = time.Now().Add(compare.HealRest(tries, time.Since(began)))
			continue
		}
		if err := kc.changeFolder(f, free); err != nil && kc.ctx.Err() == nil {
			log.Error("cannot delete an export that is no longer in use", "err", err)
		}
		return
	}
}

// copyNeed says what must happen before the copy of a former production can go.
type copyNeed int

const (
	notNeeded       copyNeed = iota
	neededIfLost             // the newest point must be found to lack no data
	neededUntilRead          // and its data that has no spare shard must be read
	neededByNewNode          // the serving node must get all blocks
)

// need returns the present need for the folder of the production s.
func (kc *keptCopies) need(s *Spec) (catalog.Group, copyNeed) {
	c := kc.o.Node.Catalog()
	g, _ := c.Group(s.Group)
	next, ended := g.Lineage.Find(s.Epoch + 1)
	if continued := g.UUID == s.UUID && ended && next.Parent == s.Epoch; !continued || c.Standing(g.ID).Erased > s.Epoch {
		return g, notNeeded
	}
	serving := ServingOf(c, g)
	hasOtherCopy := serving.Local || !atSecondary(g) // A host that has taken the disks back is one.
	switch {
	case !hasOtherCopy && serving.First <= s.Epoch && kc.hasRoomToKeep():
		return g, neededByNewNode
	case !hasOtherCopy && !kc.o.Store.HasSpareShards(&g):
		return g, neededUntilRead
	case c.Redundancy(g.ID).Lost > 0:
		return g, neededIfLost
	}
	return g, notNeeded
}

// mayDelete refuses an operator's deletion of a folder while the production disks may depend on it.
func (kc *keptCopies) mayDelete(dir string) error {
	for _, f := range kc.all() {
		if g, need := kc.need(&f.spec); f.dir == dir && need == neededByNewNode && !kc.o.Store.HasSpareShards(&g) {
			return &redoubt.Error{Op: "remove branch", Object: filepath.Base(dir), Err: fmt.Errorf("its files are also a copy of the production disks, whose history is not redundant at present: %w", redoubt.ErrState),
				Hint: "try again when redoubt status shows full redundancy, or when redoubt export list shows all under LOCAL"}
		}
	}
	return nil
}

// hasRoomToKeep reports whether kept copies leave enough space for this node's own productions to be hydrated.
func (kc *keptCopies) hasRoomToKeep() bool {
	free, size, err := kc.o.space(kc.o.Dir)
	return err != nil || free >= spaceReserve(size, uint64(kc.journalMax()))+evictStep
}

// checkHistory returns why the history does not meet a need.
func (kc *keptCopies) checkHistory(g *catalog.Group, need copyNeed) error {
	if need == notNeeded {
		return nil
	}
	past, _ := kc.o.Node.Catalog().Timeline(g.ID)
	if err := kc.o.Store.LostData(kc.ctx, g.ID, past.Visible(g.Committed)); err != nil || need == neededIfLost {
		return err
	}
	return kc.o.Store.ReadWithoutSpare(kc.ctx, g)
}

// folderBytes returns the space that the files in dir take, as far as they can be listed.
func folderBytes(dir string) (n uint64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if fi, err := os.Lstat(path); err == nil {
			n += uint64(fi.Sys().(*syscall.Stat_t).Blocks) * 512
		}
		return nil
	})
	return n
}

// reportLocal sets Serving.Local once this node has had all blocks, so that former nodes can delete
// their copies. It runs until production ends, because an older node may write the document without it.
func (p *production) reportLocal() {
	for range uptime.Aligned(p.ctx, tidyEvery) {
		_, s, _, err := p.node.serving(p.Group, p.Epoch)
		if err != nil || s.Local {
			continue
		}
		if h, _ := p.Hydration(); s.First == s.Epoch {
			return // No node has served these disks before.
		} else if h.Complete {
			_ = p.node.amendServing(p.ctx, p.Group, p.Epoch, func(s *Serving) { s.Local = true }) // The next turn tries again.
		}
	}
}
