package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Writes tells what is written to the disks here.
type Writes interface {
	// Hold keeps what was written after lsn findable, in place of what an earlier
	// call kept. ErrGap: it is not any more.
	Hold(lsn redoubt.LSN) error
	// Since calls fn for everything that was written after lsn, up to now, and
	// returns the LSN up to which it has looked. A write that a read before the
	// call has seen is among it.
	Since(lsn redoubt.LSN, fn func(redoubt.DiskID, redoubt.Extent)) (redoubt.LSN, error)
	// Newest returns the newest position here. The writes of its epoch are told.
	Newest() redoubt.Position
}

// Options of a Verification.
type Options struct {
	Group redoubt.GroupID
	UUID  string
	// Names returns the disks here. That one has joined or left may be known here
	// a moment before the other side has a position that shows it, or after: Settle
	// is how long a position with these disks is waited for.
	Names  func() []redoubt.Disk
	Settle time.Duration
	Disks  Disks
	// Writes may be asked by one goroutine.
	Writes Writes
	Rate   int64 // bytes a second that are read here at most; 0: no limit
	Pacer  Pacer // admits the reads here; may be nil
	Now    func() time.Time
	// Progress, if set, is told how many of all blocks were looked at.
	Progress func(done, all uint64)

	// Digests, if set, supplies stored sums of the disks here and gets those that are computed.
	Digests Digests
	// Stored lets the server use its stored sums.
	Stored bool
	// Witness, if set, attributes differences to a side.
	Witness Witness
	// HoleStride: one in so many chunks that NextData reports as holes is read all the same. 0: none.
	HoleStride uint64
	// Common limits the comparison to the disks and lengths that both sides have. Otherwise
	// different disks are an error.
	Common bool
	// CatchUp is how long, in all, to wait for the server to receive writes that keep blocks from
	// being compared.
	CatchUp time.Duration
	// Only, if not nil, limits the comparison to the blocks in these ranges. There is no root then.
	Only []DiskExtent
	// OnDiffer, if set, is called for each block that differs.
	OnDiffer func(DiskExtent)
}

// Place is where a comparison in parts continues. The zero value is the beginning.
type Place struct {
	Disk  redoubt.DiskID `json:"disk"`
	Chunk uint64         `json:"chunk"`
}

// Part is the result of VerifyPart.
type Part struct {
	Record        // Blocks counts all disks; the other figures count this part
	Next   Place  // where to continue, unless Done
	Done   bool   // the part reaches to the end of the last disk
	Passed uint64 // blocks before Next
	Cost   uint64 // bytes that were read here, with holes at a discount

	// Skipped lists the unsettled blocks, up to MaxExtents ranges. Behind says that they are
	// unsettled because the server lacks older writes, and not because clients keep writing to them.
	Skipped []DiskExtent
	Behind  bool
}

const (
	// attempts is how often the blocks of a window that are written to just then
	// are looked at, one after the other.
	attempts = 3
	// laterPasses is how often what was moving then is looked at in the end.
	laterPasses = 5
	// beginTries is how often the first position is chosen anew when the journal
	// has trimmed what follows it.
	beginTries = 10
	// renewEvery bounds how much the comparison keeps in the journal.
	renewEvery = 5 * time.Second
	// settlePause is how often that is looked for.
	settlePause = 200 * time.Millisecond
	// stalled is how long a server's position stands still before waiting for it ends.
	stalled = 3 * time.Second
	// maxLater bounds the chunks that are looked at again: 16 MiB of memory.
	maxLater = 256 << 10
)

// slots of the connection: the position of the root hash, and a fresh one.
const (
	slotBase  = 0
	slotFresh = 1
)

// verification compares disks that are written to with what the server has.
//
// Blocks are compared with the position at which the comparison began. Those
// that differ there, or were written since, are compared with the newest
// position that the server has, without the blocks that were written after
// that position: those are looked at again. What
// was read here holds nothing but the writes that Writes tells of afterwards, so
// a block that none of them touched is as it was at the position.
type verification struct {
	o     Options
	c     *Client
	l     *scanner
	base  Opened
	rec   Record
	roots *Roots

	seen  redoubt.LSN                        // writes up to it are in dirty
	dirty map[redoubt.DiskID]*writtenBlocks  // since base
	later map[redoubt.DiskID]map[uint64]Mask // blocks to be looked at again
	kept  int                                // chunks in later
	done  uint64                             // blocks

	skipped []DiskExtent
	behind  bool
	budget  uint64 // of the scanner's cost; 0: none

	renewed time.Time // when slotFresh was opened last
}

// Verify compares the disks here with what the server has, while they are
// written to, and reports the result to the server. Differences are no error.
func Verify(ctx context.Context, c *Client, o Options) (Record, error) {
	p, err := VerifyPart(ctx, c, o, Place{}, 0)
	if err != nil {
		return p.Record, err
	}
	return p.Record, c.Report(p.Record)
}

// VerifyPart is like Verify, but begins at from, stops after it has read about budget bytes
// (0: at the end), and reports nothing to the server.
func VerifyPart(ctx context.Context, c *Client, o Options, from Place, budget uint64) (Part, error) {
	v := &verification{o: o, c: c, l: scanDisks(o.Disks, o.Rate, o.Pacer), budget: budget, roots: NewRoots(), dirty: map[redoubt.DiskID]*writtenBlocks{}, later: map[redoubt.DiskID]map[uint64]Mask{}}
	v.l.digests, v.l.useStored, v.l.holeStride = o.Digests, o.Digests != nil, o.HoleStride
	v.rec.Started, v.rec.Compared, v.rec.Passes = o.Now().UnixNano(), true, 1
	if err := v.begin(ctx); err != nil {
		return Part{Record: v.rec}, err
	}
	next, done, err := v.disks(ctx, from)
	if err == nil {
		err = v.again(ctx)
	}
	if err != nil {
		return Part{Record: v.rec}, err
	}
	if done && from == (Place{}) && o.Only == nil {
		v.rec.Root = v.roots.Sum()
	}
	v.rec.Finished, v.rec.HashBytes, v.rec.ReadBytes = o.Now().UnixNano(), c.HashBytes(), v.l.dataBytes
	return Part{Record: v.rec, Next: next, Done: done, Passed: v.done, Cost: v.l.cost(), Skipped: v.skipped, Behind: v.behind}, nil
}

// disks compares window after window until the budget is spent or the last disk ends.
func (v *verification) disks(ctx context.Context, from Place) (next Place, done bool, err error) {
	if v.o.Only != nil {
		v.putOff(v.o.Only)
		return next, true, nil
	}
	before := uint64(0) // blocks of the earlier disks
	for _, d := range v.base.Disks {
		v.roots.Disk(d)
		c := uint64(0)
		if d.ID < from.Disk {
			c = chunks(d.Size)
		} else if d.ID == from.Disk {
			c = from.Chunk
		}
		for c < chunks(d.Size) {
			if v.budget > 0 && v.l.cost() >= v.budget {
				return Place{d.ID, c}, false, nil
			}
			if c, err = v.window(ctx, d, c); err != nil {
				return next, false, err
			}
			v.done = before + min(blocks(d.Size), c*chunkLeafs)
			if v.o.Progress != nil {
				v.o.Progress(v.done, v.rec.Blocks)
			}
		}
		before += blocks(d.Size)
	}
	return next, true, nil
}

// begin opens the position from which on everything is looked at: one with the
// disks that there are here.
func (v *verification) begin(ctx context.Context) error {
	for waited := time.Duration(0); ; waited += settlePause {
		if err := v.first(); err != nil {
			return err
		}
		if v.o.Common {
			v.base.Disks = commonDisks(v.base.Disks, v.o.Names())
			break
		}
		err := sameDisks(v.base.Disks, v.o.Names())
		if err == nil {
			break
		}
		if waited >= v.o.Settle {
			return err
		}
		if uptime.Sleep(ctx, settlePause) != nil {
			return ctx.Err()
		}
	}
	v.rec.At, v.seen, v.renewed = v.base.At, v.base.At.LSN, v.o.Now()
	for _, d := range v.base.Disks {
		v.rec.Blocks += blocks(d.Size)
		v.dirty[d.ID], v.later[d.ID] = newWrittenBlocks(d.Size), map[uint64]Mask{}
	}
	return nil
}

// first opens the newest position of which the journal here has what follows.
func (v *verification) first() (err error) {
	for range beginTries {
		if v.base, err = v.open(slotBase); err != nil {
			return err
		}
		// What was shipped in the meantime may be gone from the journal.
		if err = v.o.Writes.Hold(v.base.At.LSN); !errors.Is(err, redoubt.ErrGap) {
			break
		}
	}
	return err
}

// renew opens the newest position in slotFresh and lets the writes before it go.
func (v *verification) renew() (redoubt.LSN, error) {
	o, err := v.open(slotFresh)
	if err == nil && !v.o.Common {
		err = sameEnds(v.base.Disks, o.Disks)
	}
	if err == nil {
		err = v.catchUp() // up to the head, which is not before the position
	}
	if err == nil {
		err = v.o.Writes.Hold(o.At.LSN)
	}
	v.renewed = v.o.Now()
	return o.At.LSN, err
}

// open opens the newest position that both sides know.
func (v *verification) open(slot int) (Opened, error) {
	here := v.o.Writes.Newest()
	o, err := v.c.Open(Ask{Group: v.o.Group, UUID: v.o.UUID, Slot: slot, Most: here.LSN, Stored: v.o.Stored})
	if err == nil && o.At.Epoch != here.Epoch {
		err = &redoubt.Error{Op: "compare group", Object: string(v.o.Group), Err: fmt.Errorf("the local disks are in epoch %d, but the newest recovery point, %s, is in another epoch: %w", here.Epoch, o.At, redoubt.ErrState),
			Hint: "wait until a write of the current epoch has been replicated, then verify again"}
	}
	return o, err
}

// commonDisks returns the disks that both sides have, each with the smaller size.
func commonDisks(there, here []redoubt.Disk) (common []redoubt.Disk) {
	for _, d := range here {
		if i := slices.IndexFunc(there, func(k redoubt.Disk) bool { return k.ID == d.ID }); i >= 0 {
			d.Size = min(d.Size, there[i].Size)
			common = append(common, d)
		}
	}
	return common
}

// ErrDisksDiffer means that nothing was compared, because the recovery point has other disks or sizes.
var ErrDisksDiffer = fmt.Errorf("the two sites have different disks or disk sizes: %w", redoubt.ErrState)

func sameDisks(there, here []redoubt.Disk) error {
	bad := func(name string) error {
		return &redoubt.Error{Op: "compare disk", Object: name, Err: ErrDisksDiffer,
			Hint: "if a disk was added, removed or enlarged, wait until `redoubt status` shows that replication has caught up, then verify again"}
	}
	for _, lists := range [][2][]redoubt.Disk{{there, here}, {here, there}} {
		for _, d := range lists[0] {
			if !slices.Contains(lists[1], d) {
				return bad(d.Name)
			}
		}
	}
	return nil
}

// sameEnds refuses a disk that has grown within its last block: that block cannot
// be compared any more as it was. Where the size was a multiple of LeafSize what
// is new begins a block of its own, and is left out.
func sameEnds(began, now []redoubt.Disk) error {
	for _, d := range began {
		grown := func(k redoubt.Disk) bool { return k.ID == d.ID && k.Size != d.Size }
		if d.Size%LeafSize != 0 && slices.ContainsFunc(now, grown) {
			return &redoubt.Error{Op: "compare disk", Object: d.Name, Err: fmt.Errorf("the disk was enlarged during the comparison: %w", redoubt.ErrState), Hint: "run the verification again"}
		}
	}
	return nil
}

// blocks is the number of blocks of a disk.
func blocks(size uint64) uint64 { return (size + LeafSize - 1) / LeafSize }

// windowEnd returns where the window ends that begins at from. A window has at most WindowChunks
// chunks of data here, but may span many more chunks of holes.
func (v *verification) windowEnd(d redoubt.Disk, from uint64) (uint64, error) {
	span, data := uint64(wideWindow), uint64(WindowChunks)
	if v.budget > 0 {
		data = min(data, chunks(v.budget))
		if v.l.holeStride > 0 {
			span = min(span, data*holeDiscount*v.l.holeStride)
		}
	}
	return v.l.window(d, from, min(chunks(d.Size), from+span), data)
}

// window compares the next chunks of a disk and returns where they end.
func (v *verification) window(ctx context.Context, d redoubt.Disk, from uint64) (to uint64, err error) {
	if to, err = v.windowEnd(d, from); err != nil {
		return 0, err
	}
	sums, err := v.l.sumsOfBoth(ctx, v.c, d, from, to)
	if err != nil {
		return 0, err
	}
	if v.o.Now().Sub(v.renewed) > renewEvery {
		_, err = v.renew()
	} else {
		err = v.catchUp()
	}
	if err != nil {
		return 0, err
	}
	var unsure []chunkSums
	for _, s := range sums {
		v.roots.Chunk(s.chunk, s.there)
		if s.here != s.there || v.dirty[d.ID].has(s.chunk) {
			unsure = append(unsure, s)
		} else if v.o.Witness != nil && s.there != ZeroSum() {
			v.o.Witness.Agree(d, s.chunk, s.there)
		}
	}
	for some := range slices.Chunk(unsure, WindowChunks) {
		todo, err := v.suspects(d, some)
		if err != nil {
			return 0, err
		}
		left, err := v.settle(ctx, d, todo, attempts)
		if err != nil {
			return 0, err
		}
		v.keep(d, left)
	}
	return to, nil
}

// suspects returns the blocks of the chunks that must be compared at a newer position. Scattered
// writes touch nearly every chunk, so of a written chunk those are only the written blocks, and the
// ones that differ at the base. Both sides have just hashed that, so asking for them costs no read.
func (v *verification) suspects(d redoubt.Disk, sums []chunkSums) (todo []Suspect, err error) {
	var unequal []Suspect
	var of []int // their places in todo
	for i, s := range sums {
		written, known := v.dirty[d.ID].masks[s.chunk]
		switch all := whole(d.Size, s.chunk); {
		case known && s.here == s.there:
		case known && s.tree != nil && written != all:
			unequal, of = append(unequal, Suspect{s.chunk, all, s.tree}), append(of, i)
		default:
			written = all
		}
		todo = append(todo, Suspect{s.chunk, written, &Tree{Sum: s.here}})
	}
	differing, err := v.c.Differ(slotBase, d.ID, unequal)
	for i, m := range differing {
		for k := range m {
			todo[of[i]].Mask[k] |= m[k]
		}
	}
	return todo, err
}

// whole means all blocks of a chunk that the disk has.
func whole(size, c uint64) (m Mask) {
	m.Add(c, redoubt.Extent{Len: size})
	return m
}

// catchUp notes which chunks were written to.
func (v *verification) catchUp() (err error) {
	v.seen, err = v.o.Writes.Since(v.seen, func(d redoubt.DiskID, e redoubt.Extent) {
		if s := v.dirty[d]; s != nil {
			s.add(e)
		}
	})
	return err
}
