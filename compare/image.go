package compare

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// opened is an image that a connection has open, with the trees that it has
// computed last: a client asks for details of what it has just asked for.
type opened struct {
	image    Image
	scanner  *scanner
	readable bool // the client may read its data
	reuse    bool // see Ask.StoredLeaves
	at       redoubt.DiskID
	trees    map[uint64]*Tree // of chunks of disk at; at most keptTrees
	order    []uint64         // their chunks, oldest first
}

// keptTrees covers the windows that a Differ has under way. A tree takes about 9 KiB.
const keptTrees = mostWindows*differData + WindowChunks

func (p *serverConn) open(a Ask) ([]byte, error) {
	if otherGroup := p.group != "" && p.group != a.Group; a.Slot < 0 || a.Slot >= slots || otherGroup {
		return nil, wire.BadFrame("the peer sent a malformed request to open disks for a comparison: handle %d is out of range, or group %s is not the group that this connection began with", a.Slot, a.Group)
	}
	if err := redoubt.ValidName("group", string(a.Group)); err != nil {
		return nil, err
	}
	if old := p.slot[a.Slot]; old != nil {
		p.slot[a.Slot] = nil
		if err := old.image.Close(); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(p.ctx, openTimeout)
	defer cancel()
	im, err := p.store.OpenImage(ctx, p.peer, a)
	if err != nil {
		return nil, err
	}
	p.group = a.Group
	if p.first == nil {
		p.first = im
	}
	p.slot[a.Slot] = &opened{image: im, scanner: scanImage(im, a.Stored), readable: isReadable(im), reuse: a.Stored && a.StoredLeaves}
	answer := Opened{At: im.Position(), Disks: im.Disks(), Revision: revision}
	if point, ok := im.(identifier); ok && a.Identify {
		if answer.Last, err = point.Identify(ctx); err != nil {
			return nil, err
		}
	}
	return json.Marshal(answer)
}

// identifier is an Image that knows which history it belongs to.
type identifier interface {
	Identify(ctx context.Context) (Fingerprint, error)
}

// isReadable reports whether an image lets the client read its data, and not only its hashes.
func isReadable(im Image) bool {
	r, ok := im.(interface{ Readable() bool })
	return ok && r.Readable()
}

// diskInSlot returns the image in a slot, and the disk.
func (p *serverConn) diskInSlot(slot uint8, d redoubt.DiskID) (*opened, redoubt.Disk, error) {
	if o := p.slot[slot]; o != nil {
		disks := o.image.Disks()
		if i := slices.IndexFunc(disks, func(k redoubt.Disk) bool { return k.ID == d }); i >= 0 {
			return o, disks[i], nil
		}
	}
	return nil, redoubt.Disk{}, &redoubt.Error{Op: "compare", Object: d.String(), Err: fmt.Errorf("the disk is not among those opened for this verification or resynchronisation: %w", redoubt.ErrNotFound)}
}

func (p *serverConn) sums(q sumsRequest) ([]byte, error) {
	o, disk, err := p.diskInSlot(q.slot, q.disk)
	if err != nil {
		return nil, err
	}
	if n := chunks(disk.Size); q.first+uint64(q.count) > n {
		return nil, wire.BadFrame("the peer requested checksums up to chunk %d, but the disk has %d chunks", q.first+uint64(q.count), n)
	}
	out := make([]Sum, q.count)
	err = o.scanner.each(p.ctx, disk, q.first, q.first+uint64(q.count), func(c uint64, sum Sum, t *Tree) {
		out[c-q.first] = sum
		delete(o.trees, c) // A live image may have changed.
		o.keep(disk.ID, c, t)
	})
	return appendRuns(nil, out, ZeroSum()), err
}

// keep caches a tree that cost a read.
func (o *opened) keep(d redoubt.DiskID, c uint64, t *Tree) {
	if t == nil || t == zeroTree() || !t.complete() {
		return
	}
	if o.trees == nil || o.at != d {
		o.at, o.trees, o.order = d, map[uint64]*Tree{}, nil
	}
	if len(o.order) == keptTrees {
		delete(o.trees, o.order[0])
		o.order = o.order[1:]
	}
	o.trees[c], o.order = t, append(o.order, c)
}

func (p *serverConn) detail(slot uint8, d redoubt.DiskID, ws []want) ([]byte, error) {
	o, disk, err := p.diskInSlot(slot, d)
	if err != nil {
		return nil, err
	}
	var out []byte
	for _, w := range ws {
		if w.chunk >= chunks(disk.Size) {
			return nil, wire.BadFrame("the peer requested the checksums of chunk %d, but the disk has %d chunks", w.chunk, chunks(disk.Size))
		}
		t := o.trees[w.chunk]
		if o.at != d || t == nil {
			if t, err = o.tree(p.ctx, disk, w); err != nil {
				return nil, err
			}
			o.keep(d, w.chunk, t)
		}
		out = answer(out, w, t)
	}
	return out, nil
}

// tree hashes as much of a chunk as w needs. It uses stored sums only if the client has allowed that.
func (o *opened) tree(ctx context.Context, d redoubt.Disk, w want) (*Tree, error) {
	if first, _, err := o.scanner.dataChunks(d, w.chunk, w.chunk+1); err != nil || first > w.chunk {
		return zeroTree(), err
	}
	if o.reuse {
		trees, err := o.scanner.hash(ctx, d, w.chunk, w.chunk+1, true)
		if err != nil {
			return nil, err
		}
		return trees[0], nil
	}
	return o.scanner.hashNodes(ctx, d, w.chunk, cmp.Or(w.nodes, allNodes))
}
