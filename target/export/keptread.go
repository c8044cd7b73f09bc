package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/view"
)

// If the history cannot supply a range of production's base, the nodes are asked for it from their
// kept copies (kept.go). A copy shows the disks at the last LSN that its epoch shares with that base,
// and supplies a byte only if all of this holds:
//
//   - The base's last write to it is no later than that LSN. The request has a bound for each range.
//   - The copy's journal has no write to it after that LSN, and none that may not have been applied.
//   - The copy's overlay has its block, which for a hydrated block includes that its checksum matches.

const (
	methodKept = "export.kept" // keptRequest -> the ranges that were found, and their data

	keptChunk   = 1 << 20 // the most bytes of a disk that one request spans
	keptTimeout = 10 * time.Second
)

// keptRequest asks for data of a recovery point. Without ranges, it asks whether the node would keep a usable copy.
type keptRequest struct {
	Group  redoubt.GroupID    `json:"group"`
	UUID   string             `json:"uuid"`
	Epoch  redoubt.Epoch      `json:"epoch"` // of the production that asks
	Point  redoubt.Position   `json:"point"`
	Disk   redoubt.DiskID     `json:"disk"`
	Span   redoubt.Extent     `json:"span"` // contains the ranges; the answer's data has its length
	Ranges []view.DatedExtent `json:"ranges"`
}

// valid reports whether all ranges lie in a span of the allowed size.
func (r *keptRequest) valid() bool {
	return r.Span.Len <= keptChunk && r.Span.Within(redoubt.MaxDiskSize) &&
		!slices.ContainsFunc(r.Ranges, func(d view.DatedExtent) bool { return !r.inSpan(d.Extent) })
}

func (r *keptRequest) inSpan(e redoubt.Extent) bool {
	return !e.Empty() && e.Off >= r.Span.Off && e.Within(r.Span.End())
}

// part returns the bytes of e in the span's data.
func (r *keptRequest) part(data []byte, e redoubt.Extent) []byte {
	return data[e.Off-r.Span.Off:][:e.Len]
}

// remove takes what was found out of the ranges.
func (r *keptRequest) remove(found []redoubt.Extent) {
	var rest []view.DatedExtent
	found = extents.Union(slices.Clone(found))
	for _, d := range r.Ranges {
		for _, e := range extents.Without(d.Extent, found) {
			rest = append(rest, view.DatedExtent{Extent: e, Latest: d.Latest})
		}
	}
	r.Ranges = rest
}

// keptBase is the base of a production's overlay: a disk of a View, and behind that the kept copies.
type keptBase struct {
	viewDisk
	kept *keptCopies
	spec *Spec // of the production
}

func (b keptBase) ReadAt(p []byte, off uint64) error {
	return b.orKept(b.kept.ctx, b.viewDisk.ReadAt, p, off)
}

func (b keptBase) readContext(ctx context.Context, p []byte, off uint64) error {
	return b.orKept(ctx, func(p []byte, off uint64) error { return b.viewDisk.readContext(ctx, p, off) }, p, off)
}

func (b keptBase) ReadThrough(p []byte, off uint64) error {
	return b.orKept(b.kept.ctx, b.viewDisk.ReadThrough, p, off)
}

// orKept calls read. If the data is lost or unreachable, it takes what it can from kept copies, and
// calls read for the rest.
func (b keptBase) orKept(ctx context.Context, read func(p []byte, off uint64) error, p []byte, off uint64) error {
	failure := read(p, off)
	if !redoubt.IsLost(failure) && !redoubt.IsUnreachable(failure) || ctx.Err() != nil {
		return failure
	}
	got := b.fetch(ctx, p, off)
	err := failure
	if got.bytes > 0 {
		err = nil
		for i := 0; i < len(got.rest) && err == nil; i++ {
			err = read(p[got.rest[i].Off-off:][:got.rest[i].Len], got.rest[i].Off)
		}
	}
	if err == nil {
		b.kept.complaints.Warn(b.kept.o.Logger, b.kept.o.Now(), "kept "+string(b.spec.Group), "the history cannot supply some data of the production disks; it was read from the copy on a node that served them before", "group", string(b.spec.Group), "err", failure)
	}
	return got.explain(err, b.kept.formerNode(b.spec))
}

// keptResult is what the kept copies have made of a read.
type keptResult struct {
	bytes     uint64           // that they have supplied
	rest      []redoubt.Extent // data that they have not supplied
	restIsOld bool             // some of that was written before this production began
	silent    []redoubt.NodeID
}

// explain turns lost data into unreachable data while the former node may have it, but is silent.
func (got keptResult) explain(err error, former redoubt.NodeID) error {
	if redoubt.IsLost(err) && got.restIsOld && slices.Contains(got.silent, former) {
		return &redoubt.UnreadableError{Nodes: []redoubt.NodeID{former}, Err: fmt.Errorf("node %s may have a copy, but does not respond: %w", former, err)}
	}
	return err
}

// fetch fills p with the base's holes, and with what the kept copies have.
func (b keptBase) fetch(ctx context.Context, p []byte, off uint64) (got keptResult) {
	all := redoubt.Extent{Off: off, Len: uint64(len(p))}.Intersect(redoubt.Extent{Len: b.size})
	nodes, silent := b.kept.members()
	clear(p)
	for at := all.Off; at < all.End(); at += keptChunk {
		r := keptRequest{Group: b.spec.Group, UUID: b.spec.UUID, Epoch: b.spec.Epoch, Point: b.view.Position(), Disk: b.disk,
			Span: redoubt.Extent{Off: at, Len: min(keptChunk, all.End()-at)}}
		var err error
		if r.Ranges, err = b.view.DataDates(b.disk, r.Span); err != nil {
			return keptResult{rest: []redoubt.Extent{all}}
		}
		nodes = slices.DeleteFunc(nodes, func(n redoubt.NodeID) bool { // One that fails is not asked again.
			bytes, err := b.kept.askNode(ctx, n, &r, p[at-off:][:r.Span.Len])
			if got.bytes += bytes; errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
				silent = append(silent, n)
			}
			return err != nil
		})
		for _, d := range r.Ranges {
			got.rest, got.restIsOld = append(got.rest, d.Extent), got.restIsOld || d.Latest <= b.spec.Point.LSN
		}
	}
	got.rest, got.silent = extents.Union(got.rest), silent
	return got
}

// formerNode returns the node from which a production has moved here, while that should still have its copy.
func (nd *node) formerNode(s *Spec) redoubt.NodeID {
	if _, serving, _, err := nd.serving(s.Group, s.Epoch); err == nil && !serving.Local {
		return serving.LastChange().From
	}
	return ""
}

// members divides the site's nodes into those that are expected to respond, and the others.
func (nd *node) members() (up, down []redoubt.NodeID) {
	for _, n := range nd.o.Node.Catalog().Nodes() {
		switch {
		case n.ID == nd.o.ID || nd.o.Node.Alive(n.ID) && nd.o.Store.Peers().Answers(n.ID):
			up = append(up, n.ID)
		case n.State.Member():
			down = append(down, n.ID)
		}
	}
	return up, down
}

// askNode copies to data what a node has of the request's ranges, removes that from them, and returns its length.
func (kc *keptCopies) askNode(ctx context.Context, n redoubt.NodeID, r *keptRequest, data []byte) (bytes uint64, err error) {
	if len(r.Ranges) == 0 {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, keptTimeout)
	defer cancel()
	var answer []byte
	if n == kc.o.ID {
		answer, _ = kc.readKept(ctx, *r)
	} else if answer, err = kc.o.Store.Peers().Call(ctx, n, methodKept, peers.Encode(r)); err != nil {
		return 0, err
	}
	var found []redoubt.Extent
	theirs, err := peers.Decode(answer, &found)
	if err != nil || len(found) == 0 {
		return 0, err
	}
	if len(theirs) != len(data) || slices.ContainsFunc(found, func(e redoubt.Extent) bool { return !r.inSpan(e) }) {
		return 0, fmt.Errorf("node %s sent data that was not asked for: %w", n, redoubt.ErrCorrupt)
	}
	for _, e := range found {
		bytes += uint64(copy(r.part(data, e), r.part(theirs, e)))
	}
	r.remove(found)
	return bytes, nil
}

// keepsCopy reports whether a node is known to keep a usable copy of a group after a move.
func (nd *node) keepsCopy(ctx context.Context, n redoubt.NodeID, id redoubt.GroupID) bool {
	ctx, cancel := context.WithTimeout(ctx, keptTimeout)
	defer cancel()
	_, err := nd.o.Store.Peers().Call(ctx, n, methodKept, peers.Encode(keptRequest{Group: id}))
	return err == nil
}

// answerKept handles methodKept. Just after a move, this node may first have to close its production.
func (lc *lifecycle) answerKept(ctx context.Context, body []byte) ([]byte, error) {
	var r keptRequest
	if _, err := peers.Decode(body, &r); err != nil {
		return nil, err
	}
	if !r.valid() {
		return nil, fmt.Errorf("a request for kept data has ranges outside of its span: %w", redoubt.ErrInvalid)
	}
	if len(r.Ranges) == 0 {
		if p, err := lc.registry.production(r.Group); err == nil && p.isSuspect() {
			return nil, fmt.Errorf("the files of the production disks may be damaged: %w", redoubt.ErrCorrupt)
		}
		return nil, nil
	}
	if g, _ := lc.o.Node.Catalog().Group(r.Group); g.Epoch < r.Epoch {
		_ = lc.o.Node.Barrier(ctx) // If it fails, older copies may still have the data.
	}
	if lc.kept.awaitsFolder(&r) {
		lc.awaitClosed(ctx, r.Group)
	}
	incomplete := lc.kept.awaitsFolder(&r)
	answer, found := lc.kept.readKept(ctx, r)
	if incomplete && !found { // Otherwise the data would count as lost.
		return nil, fmt.Errorf("the files of former production disks are not open yet: %w", redoubt.ErrUnavailable)
	}
	return answer, nil
}

// awaitsFolder reports whether this node has the folder of an earlier production than r's, but does
// not offer it yet, because that production is being closed or the node has just started.
func (kc *keptCopies) awaitsFolder(r *keptRequest) bool {
	parent := filepath.Join(kc.o.Dir, filepath.Base(string(r.Group)))
	entries, _ := os.ReadDir(parent) // Most nodes have none.
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		dir := filepath.Join(parent, e.Name())
		if slices.ContainsFunc(kc.all(), func(f *keptFolder) bool { return f.dir == dir }) {
			return false
		}
		if u, _ := unstoredTable.Get(kc.o.Node.Catalog(), e.Name()); u != nil && u.Problem != "" {
			return false // It is never offered.
		}
		s, err := loadSpec(dir)
		return err == nil && s.Kind == KindFailover && s.UUID == r.UUID && s.Epoch < r.Epoch && !s.Over
	})
}

// awaitClosed waits until tidy has closed a production of the group that is over, or until ctx is done.
func (lc *lifecycle) awaitClosed(ctx context.Context, id redoubt.GroupID) {
	for {
		if p, err := lc.registry.production(id); err != nil || !lc.superseded(p) || uptime.Sleep(ctx, poll) != nil {
			break
		}
	}
	if unlock, err := lc.lock(ctx, id); err == nil { // It is held while the files are being closed.
		unlock()
	}
}

// readKept returns the answer to a request from this node's folders, of which the newest is tried first.
func (kc *keptCopies) readKept(ctx context.Context, r keptRequest) (answer []byte, hasData bool) {
	folders := slices.DeleteFunc(kc.all(), func(f *keptFolder) bool {
		return f.spec.Group != r.Group || f.spec.UUID != r.UUID || f.spec.Suspect
	})
	slices.SortFunc(folders, func(a, b *keptFolder) int { return cmp.Compare(b.spec.Epoch, a.spec.Epoch) })
	var found []redoubt.Extent
	data := make([]byte, r.Span.Len)
	for _, f := range folders {
		more, err := kc.readFolder(ctx, f, &r, data)
		if err != nil && ctx.Err() == nil {
			kc.complaints.Warn(kc.o.Logger, kc.o.Now(), "kept "+f.dir, "cannot read the files of former production disks", "dir", f.dir, "err", err)
		}
		found = append(found, more...)
		r.remove(more)
	}
	if len(found) == 0 {
		data = nil
	}
	return append(peers.Encode(extents.Union(found)), data...), len(found) > 0
}

func (kc *keptCopies) readFolder(ctx context.Context, f *keptFolder, r *keptRequest, data []byte) (found []redoubt.Extent, err error) {
	g, _ := kc.o.Node.Catalog().Group(r.Group)
	shared := g.Lineage.Shared(r.Point, f.spec.Epoch)
	fork, _ := g.Lineage.Find(f.spec.Epoch)
	if len(r.Ranges) == 0 || fork.At != f.spec.Point.LSN || shared < fork.At {
		return nil, nil
	}
	unlock, err := kc.lockFolder(ctx, f.dir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if !slices.Contains(kc.all(), f) {
		return nil, nil // It was deleted meanwhile.
	}
	defer func() { f.used = time.Now() }() // Opening may take longer than keptIdle.
	if f.reader == nil || f.reader.shared != shared {
		f.closeReader()
		if f.reader, err = kc.openReader(ctx, f, &g, r.Point); err != nil {
			return nil, err
		}
	}
	return f.reader.read(r, data), nil
}

// keptReader reads the overlays of a closed production.
type keptReader struct {
	shared   redoubt.LSN // the last one that the folder's epoch shares with the reader's point
	at       redoubt.LSN // the overlays show the disks at this LSN, except for the changed ranges
	overlays map[redoubt.DiskID]*Overlay
	changed  map[redoubt.DiskID][]redoubt.Extent
}

// noBase lies under the overlays of a kept copy.
type noBase struct{}

func (noBase) ReadAt([]byte, uint64) error { return redoubt.ErrNotFound }

// openReader checks the folder's files against each other, as a restart would.
func (kc *keptCopies) openReader(ctx context.Context, f *keptFolder, g *catalog.Group, point redoubt.Position) (*keptReader, error) {
	key, err := journalKey(f.dir, kc.o.Keys)
	if err != nil {
		return nil, err
	}
	r := &keptReader{shared: g.Lineage.Shared(point, f.spec.Epoch), overlays: map[redoubt.DiskID]*Overlay{}, changed: map[redoubt.DiskID][]redoubt.Extent{}}
	err = kc.withJournal(f.dir, func(j *journal.Journal) error {
		r.at = min(r.shared, kc.lastCommonWrite(&f.spec, j).LSN, j.Head().LSN)
		// A restored catalog may have other writes at these positions. The history may be too damaged to tell.
		if replaced, _ := kc.points.pointReplaced(ctx, g, point, cmp.Or(ship.JournalFingerprint(j, r.at), f.spec.Base)); replaced {
			return fmt.Errorf("the history has another write at LSN %d: %w", r.at, redoubt.ErrNotFound)
		}
		if err := r.listChanges(j, min(r.at, max(j.Applied(), f.spec.Point.LSN))); err != nil {
			return err
		}
		for _, d := range f.spec.Disks {
			o, err := openOverlay(vfs.OS, overlayPath(f.dir, d.ID), noBase{}, d.Size, false, overlayLedger(j, d.ID), key)
			if err != nil {
				return err
			}
			r.overlays[d.ID], o.ledger = o, nil
			_ = o.openCopy(false) // The written blocks are usable without it.
		}
		return nil
	})
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

// listChanges finds the ranges of the journal's writes after an LSN.
func (r *keptReader) listChanges(j *journal.Journal, after redoubt.LSN) error {
	if after >= j.Head().LSN {
		return nil
	}
	if j.Tail() > after+1 {
		return fmt.Errorf("the journal no longer says what was written after LSN %d: %w", after, redoubt.ErrNotFound)
	}
	err := j.Replay(after+1, func(w *redoubt.Write) error {
		if changesDisk(w) {
			r.changed[w.Disk] = append(r.changed[w.Disk], w.Extent)
		}
		return nil
	})
	for d, list := range r.changed {
		r.changed[d] = extents.Union(list)
	}
	return err
}

// read copies to data what it can supply of the request's ranges, and returns where that is.
func (r *keptReader) read(request *keptRequest, data []byte) (found []redoubt.Extent) {
	o := r.overlays[request.Disk]
	for _, d := range request.Ranges {
		if o == nil || d.Latest > r.at {
			continue
		}
		for _, rest := range extents.Without(d.Extent, r.changed[request.Disk]) {
			for off := rest.Off; off < rest.End(); off = nextMultiple(off, overlayBlock) {
				e := redoubt.Extent{Off: off, Len: min(rest.End(), nextMultiple(off, overlayBlock)) - off}
				if o.ReadAt(request.part(data, e), off) == nil {
					found = append(found, e)
				}
			}
		}
	}
	return found
}

func (r *keptReader) close() {
	for _, o := range r.overlays {
		_ = o.Close() // Nothing was written.
	}
}

func (f *keptFolder) closeReader() {
	if f.reader != nil {
		f.reader.close()
		f.reader = nil
	}
}
