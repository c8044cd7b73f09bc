package export

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// Production acknowledges a write when it is in the node's own journal, and stores it in the history
// afterwards. If production ends in between, the node has the only copy. So the folder of a
// production that is over is deleted only if all its writes are stored. Otherwise it is renamed to
// unstored-EPOCH-RANDOM and stays until an operator drops it.
//
// The folders are the truth. A document in the catalog describes each of them, so that every node
// can report it, also while its holder is down. To an operator, such a folder is a branch.
//
// The writes that a relay delivers after a failover are kept in the same way (late.go).

// Unstored describes acknowledged writes that are in no recovery point, and that a node keeps in a folder.
type Unstored struct {
	ID        string           `json:"id"`
	Group     redoubt.GroupID  `json:"group"`
	UUID      string           `json:"uuid"` // of the group; empty if the folder has lost its spec
	Node      redoubt.NodeID   `json:"node"`
	Dir       string           `json:"dir"`
	After     redoubt.Position `json:"after"` // the stored point that the writes follow
	Head      redoubt.LSN      `json:"head"`
	Writes    uint64           `json:"writes"`
	Bytes     uint64           `json:"bytes"`
	FirstTime int64            `json:"first_time"` // Unix nanoseconds
	LastTime  int64            `json:"last_time"`
	// Base is the fingerprint of After in the node's journal, or else that of the failover's point; zero if unknown.
	Base ship.Fingerprint `json:"base,omitzero"`
	// Problem says why the writes cannot be counted or opened as a branch; empty if they can.
	Problem string `json:"problem,omitempty"`
	cause   error  // of Problem, on the node that found it
	// Encrypted is true if the folder's files are. NeedsKey is true if the Problem is that the node
	// lacks their key; the writes are described again when it has the key.
	Encrypted bool `json:"encrypted,omitempty"`
	NeedsKey  bool `json:"needs_key,omitempty"`
	// Unflushed is true if it is certain that the next epoch has all flushed writes, and would keep them if its node failed.
	Unflushed bool `json:"unflushed,omitempty"`
}

// Epoch returns the epoch of the writes. After is in an earlier one if none of them was stored.
func (u *Unstored) Epoch() redoubt.Epoch { return branchid.Parse(u.ID).Epoch }

// Relayed reports whether the writes are a host's, which a relay has delivered after a failover.
func (u *Unstored) Relayed() bool { return branchid.Parse(u.ID).Relayed() }

// count adds the journal's writes that follow an LSN.
func (u *Unstored) count(j *journal.Journal, after redoubt.LSN) error {
	if u.Head = j.Head().LSN; u.Head <= after {
		return nil
	}
	return j.Visit(after+1, func(w *redoubt.Write) error {
		if changesDisk(w) || w.Kind == redoubt.KindCopy && len(w.Data) > 0 {
			u.Writes, u.Bytes = u.Writes+1, u.Bytes+w.Extent.Len
			u.FirstTime, u.LastTime = cmp.Or(u.FirstTime, w.Time), w.Time
		}
		return nil
	})
}

// empty reports whether the history is known to have all the folder's writes.
func (u *Unstored) empty() bool { return u.Writes == 0 && u.Problem == "" }

var unstoredTable = document.Versioned[Unstored]("unstored-writes") // by ID

const tailBatch = 1 << 20 // bytes of writes that are passed on at a time

// IsUnstored reports whether a branch's ID names Unstored writes.
func IsUnstored(branch string) bool { return branchid.Parse(branch).Kind == branchid.Unstored }

// unstoredWrites keeps the folders of former productions whose writes are not all stored.
type unstoredWrites struct {
	*node
	kept    *keptCopies
	misfits sync.Map // by lateSession: the error with which it was refused
}

// Unstored returns what all nodes of the site keep, sorted by ID.
func (uw *unstoredWrites) Unstored() []*Unstored {
	all, _ := unstoredTable.All(uw.o.Node.Catalog()) // the site's health reports those that cannot be read
	return all
}

// FindUnstored returns the group's Unstored writes with that ID.
func (uw *unstoredWrites) FindUnstored(ctx context.Context, group redoubt.GroupID, id string) (*Unstored, error) {
	if err := uw.o.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	u, err := unstoredTable.Get(uw.o.Node.Catalog(), id)
	if err == nil && (u == nil || u.Group != group) {
		err = &redoubt.Error{Op: "find branch", Object: string(group) + "/" + id, Err: redoubt.ErrNotFound, Hint: "run `redoubt branch list` to see the branches"}
	}
	return u, err
}

// retire disposes of the closed instance in dir, which is over.
func (uw *unstoredWrites) retire(dir string, s Spec) error {
	if s.Kind != KindFailover || s.Over {
		return uw.drop(dir, s)
	}
	folder, _ := uw.kept.offer(dir, s)
	replay := uw.replayOutcome(s.Group, s.UUID, s.Epoch)
	if replay.awaited && uw.o.Now().Sub(replay.At).Abs() < replayWait {
		uw.wg.Go(func() { uw.retireLater(dir, s) })
		return nil
	}
	var stored bool
	err := uw.kept.changeFolder(folder, func() error {
		u := uw.describe(dir, s)
		if stored = u.empty() || u.Problem == "" && replay.replaces(u.Head); stored {
			return nil
		}
		return uw.keepAsBranch(dir, s, u)
	})
	if stored {
		return uw.kept.dropWhenUnneeded(dir, s)
	}
	return err
}

// retireLater repeats retire after a moment. If the daemon stops first, its next start does.
func (uw *unstoredWrites) retireLater(dir string, s Spec) {
	if uptime.Sleep(uw.ctx, renewEvery) != nil {
		return
	}
	if err := uw.retire(dir, s); err != nil {
		uw.o.Logger.Error("cannot delete an export that is no longer in use", "dir", dir, "err", err)
	}
}

// keepAsBranch renames the folder that u describes, so that publishUnstored finds it.
func (uw *unstoredWrites) keepAsBranch(dir string, s Spec, u *Unstored) error {
	parent := filepath.Dir(uw.dir(s))
	if err := vfs.MakeDir(vfs.OS, parent, 1); err != nil {
		return err
	}
	kept := filepath.Join(parent, branchid.ID{Kind: branchid.Unstored, Epoch: s.Epoch, Serial: strings.ToLower(rand.Text()[:8])}.String())
	if err := os.Rename(dir, kept); err != nil {
		return err
	}
	if u.Problem == "" { // Otherwise an operator may need whatever the files hold.
		uw.kept.keepBranch(kept)
	}
	uw.o.Logger.Warn("production disks that are no longer in use have unreplicated writes; they are kept as a branch", "group", string(s.Group), "dir", kept, "writes", u.Writes, "problem", u.Problem)
	if err := vfs.OS.SyncDir(parent); err != nil || filepath.Dir(dir) == parent {
		return err
	}
	return vfs.OS.SyncDir(filepath.Dir(dir))
}

// stored returns the last position of the production s that the history has, or had until an
// operator deleted it. acked is what its journal knows to be stored.
func (nd *node) stored(s *Spec, acked redoubt.LSN) redoubt.Position {
	c := nd.o.Node.Catalog()
	g, ok := c.Group(s.Group)
	sameGroup := ok && (g.UUID == s.UUID || s.UUID == "")
	if erased := sameGroup && c.Standing(g.ID).Erased > s.Epoch; erased || !sameGroup && c.Forgotten(s.UUID) {
		return redoubt.Position{Epoch: s.Epoch, LSN: max(acked, s.Point.LSN)}
	}
	// A catalog from a backup may not know the epoch, or may have given its number to another one.
	f, known := g.Lineage.Find(s.Epoch)
	sameFork := known && (s.Point.IsZero() || s.Point == redoubt.Position{Epoch: f.Parent, LSN: f.At})
	otherWriter := g.Epoch == s.Epoch && g.Writer != catalog.TargetWriter(nd.o.ID)
	if !sameGroup || !sameFork || otherWriter {
		return s.Point
	}
	head, _ := c.Head(g.ID, s.Epoch)
	return g.Written(redoubt.Position{Epoch: s.Epoch, LSN: max(head, f.At)})
}

// lastCommonWrite returns the position up to which the history has the journal's writes. Positions
// alone do not prove that, because another copy of the folder may have used them for other writes.
func (nd *node) lastCommonWrite(s *Spec, j *journal.Journal) redoubt.Position {
	acked := max(j.Cursors()[storeCursor], s.Point.LSN)
	stored := nd.stored(s, acked)
	unconfirmed := redoubt.Position{Epoch: s.Epoch, LSN: min(stored.LSN, j.Head().LSN)}
	if unconfirmed.LSN <= acked {
		return stored
	}
	g, _ := nd.o.Node.Catalog().Group(s.Group)
	last, _ := nd.o.Store.History().LastFingerprint(nd.ctx, &g, unconfirmed) // zero if it is pruned or unreadable
	if last.LSN <= acked || last.Contradicts(ship.JournalFingerprint(j, last.LSN)) {
		return g.Written(redoubt.Position{Epoch: s.Epoch, LSN: acked})
	}
	return stored
}

// describe counts the writes of the closed production in dir that are not stored.
func (uw *unstoredWrites) describe(dir string, s Spec) *Unstored {
	u := &Unstored{ID: filepath.Base(dir), Group: s.Group, UUID: s.UUID, Node: uw.o.ID, Dir: dir, After: uw.stored(&s, 0)}
	replay := uw.replayOutcome(s.Group, s.UUID, s.Epoch)
	err := uw.withJournal(dir, func(j *journal.Journal) error {
		u.After, u.Head = uw.lastCommonWrite(&s, j), j.Head().LSN
		if from := replay.base.LSN; replay.awaited && from < u.After.LSN && j.Tail() <= from+1 {
			u.After = replay.base // The later points may need a shard of the new node.
		}
		u.Base = cmp.Or(ship.JournalFingerprint(j, u.After.LSN), s.Base)
		if seen := lastStampedLSN(dir, s.Disks); seen > max(u.Head, u.After.LSN) {
			return fmt.Errorf("the journal ends at LSN %d, but the disk files have writes up to LSN %d", u.Head, seen)
		}
		return u.count(j, u.After.LSN)
	})
	neverServed := errors.Is(err, redoubt.ErrNotFound) && !s.Opened && !hasAllocatedBlocks(dir)
	if err != nil && !neverServed {
		u.Problem, u.cause = err.Error(), err
	}
	params, _ := cryptfs.ReadParams(journalPath(dir)) // err has reported any damage that matters
	u.Encrypted, u.NeedsKey = params != nil || s.Encryption != nil, errors.Is(err, errNoKey)
	u.Unflushed = u.Problem == "" && replay.survives
	return u
}

// lastStampedLSN returns the highest LSN in the stamps of the data files that can be read.
func lastStampedLSN(dir string, disks []redoubt.Disk) (lsn redoubt.LSN) {
	for _, d := range disks {
		if p, err := openPieces(vfs.OS, overlayPath(dir, d.ID)+".data", roundUp(d.Size), false, fileKey{}); err == nil {
			lsn = max(lsn, p.newest.lsn)
			_ = p.Close() // nothing was written
		}
	}
	return lsn
}

// withJournal calls fn with the journal of a closed instance.
func (nd *node) withJournal(dir string, fn func(*journal.Journal) error) error {
	key, err := journalKey(dir, nd.o.Keys)
	if err != nil {
		return err
	}
	// After a crash, only the index may know that records are missing at the journal's end.
	j, err := journal.OpenBranch(journalPath(dir), journal.Options{FS: key.journalFS(), IndexDir: journalIndexPath(dir), MaxBytes: nd.o.JournalMax, Logger: nd.o.Logger})
	if err != nil {
		return err
	}
	return errors.Join(fn(j), j.Close())
}

// publishUnstored describes in the catalog the kept folders that it does not know yet, and pins the
// points that their writes follow.
func (uw *unstoredWrites) publishUnstored(ctx context.Context) error {
	dirs, err := filepath.Glob(filepath.Join(uw.o.Dir, "*", "*"))
	for _, dir := range dirs {
		if !IsUnstored(filepath.Base(dir)) {
			continue
		}
		u, bad := unstoredTable.Get(uw.o.Node.Catalog(), filepath.Base(dir))
		due := u == nil && bad == nil
		if u != nil && u.NeedsKey {
			_, missing := journalKey(dir, uw.o.Keys)
			due = missing == nil
		}
		if due {
			err = errors.Join(err, uw.publish(ctx, dir))
		} else if u != nil && !u.Relayed() {
			err = errors.Join(err, uw.markUnflushed(ctx, u))
			if u.Problem == "" && u.Dir == dir {
				uw.kept.keepBranch(dir)
			}
		}
	}
	return err
}

func (uw *unstoredWrites) publish(ctx context.Context, dir string) error {
	unlock, err := uw.lockFolder(ctx, dir)
	if err != nil {
		return err
	}
	defer unlock()
	return uw.publishLocked(ctx, dir)
}

// publishLocked is publish for a caller that holds the folder's lock.
func (uw *unstoredWrites) publishLocked(ctx context.Context, dir string) error {
	if _, err := os.Stat(dir); err != nil {
		return nil // it was dropped meanwhile
	}
	s, _ := loadSpec(dir) // without a spec, the journal still tells what there is
	if filepath.Dir(dir) != filepath.Dir(uw.dir(s)) {
		return nil // it is in an operator's copy of the group's folder
	}
	if err := uw.o.Node.Barrier(ctx); err != nil {
		return err
	}
	u := uw.describe(dir, s)
	if redoubt.IsExhausted(u.cause) {
		return u.cause
	}
	if g, ok := uw.o.Node.Catalog().Group(u.Group); !ok || u.UUID != "" && g.UUID != u.UUID {
		u.Problem = cmp.Or(u.Problem, "the group no longer exists at the secondary site")
	} else if err := uw.pinBranch(ctx, u.Group, branchPin(u.ID), u.After); errors.Is(err, redoubt.ErrUnavailable) {
		return err
	} else if err != nil {
		uw.o.Logger.Warn("cannot protect a recovery point from deletion; if the retention policy deletes it, the unreplicated writes saved in this branch can no longer be opened", "group", string(u.Group), "branch", u.ID, "err", err)
	}
	return uw.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return uw.put(c, u) })
}

// put returns the change that stores u, unless another node has begun a relay's branch first.
func (uw *unstoredWrites) put(c *catalog.Catalog, u *Unstored) ([]catalog.Document, error) {
	old, _ := unstoredTable.Get(c, u.ID) // Put reports the error
	if old != nil && old.Relayed() && old.Node != uw.o.ID {
		return nil, fmt.Errorf("node %s keeps branch %s: %w", old.Node, u.ID, redoubt.ErrUnavailable)
	}
	return unstoredTable.Put(c, u.ID, u)
}

// UnstoredTail returns u in the form that TestBranch opens. It can be read at u.Node only.
func (uw *unstoredWrites) UnstoredTail(u *Unstored) (Tail, error) {
	problem := u.Problem
	if g, _ := uw.o.Node.Catalog().Group(u.Group); u.UUID != "" && g.UUID != u.UUID {
		problem = "the group no longer exists at the secondary site"
	}
	if problem != "" {
		hint := fmt.Sprintf("the branch's files are in %s on node %s; each disk-N.data has the written blocks at their offsets on the disk", u.Dir, u.Node)
		if u.Encrypted {
			hint += ". The files are encrypted; to read them, run there: redoubt export decrypt DIR NEWDIR --key FILE"
		}
		return Tail{}, &redoubt.Error{Op: "open branch", Object: string(u.Group) + "/" + u.ID, Err: fmt.Errorf("%s: %w", problem, redoubt.ErrState), Hint: hint}
	}
	return Tail{ID: u.ID, After: u.After, Head: u.Head, Base: u.Base, Read: func(ctx context.Context, fn func([]redoubt.Write) error) error {
		dir := uw.unstoredDir(u)
		unlock, err := uw.lockFolder(ctx, dir)
		if err != nil {
			return err
		}
		defer unlock()
		return uw.withJournal(dir, func(j *journal.Journal) error {
			var batch []redoubt.Write
			size := 0
			err := j.Replay(u.After.LSN+1, func(w *redoubt.Write) error {
				if size >= tailBatch && w.LSN != batch[len(batch)-1].LSN { // The parts of a copied extent share an LSN.
					if err := fn(batch); err != nil {
						return err
					}
					batch, size = nil, 0
				}
				batch, size = append(batch, *w), size+max(len(w.Data), redoubt.SectorSize)
				return ctx.Err()
			})
			if err != nil || len(batch) == 0 {
				return err
			}
			return fn(batch)
		})
	}}, nil
}

func (uw *unstoredWrites) unstoredDir(u *Unstored) string {
	return filepath.Join(uw.o.Dir, filepath.Base(string(u.Group)), filepath.Base(u.ID))
}

// DropUnstored deletes u for good, on an operator's order. Call it at u.Node, or at any node if that
// one is no longer a member.
func (uw *unstoredWrites) DropUnstored(ctx context.Context, u *Unstored) error {
	dir := uw.unstoredDir(u)
	unlock, err := uw.lockFolder(ctx, dir)
	if err != nil {
		return err
	}
	defer unlock()
	if err := uw.kept.mayDelete(dir); err != nil {
		return err
	}
	if err := uw.UnpinBranch(ctx, u.Group, u.ID); err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := vfs.OS.SyncDir(filepath.Dir(dir)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	uw.o.Logger.Warn("deleted a branch of unreplicated writes at an operator's request", "group", string(u.Group), "branch", u.ID, "writes", u.Writes)
	return uw.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return unstoredTable.Put(c, u.ID, nil) })
}
