package compare

// Healing.
//
// When stored data is lost, the group's writer sends it again as ordinary writes of what its disks hold.
// Such a write changes nothing at the writer, so every position stays a recovery point, and
// replication needs no new epoch. Earlier points keep their loss.
//
//  1. The writer opens the newest point, and asks which of its data is lost.
//  2. It leaves out whatever it has written since that point, which includes what it has sent already.
//  3. It reads the rest. If the point shows all of a lost write, the server still knows that write's
//     checksum, and the data must match it. Other data is sent only from a disk that is trusted.
//  4. It journals the data, unless a client has written there since the point.
//
// If the list of a segment's writes is lost too, so is everything that they may have covered. Holes and
// zeros in such a range are sent as trims, or a thin disk would fill up.
//
// Nothing is stored about the progress. After a failure or a restart, step 1 finds what is left.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

const (
	// MaxLostRanges is the most ranges that a LostLister should return at a time.
	MaxLostRanges = 2048
	// maxHealStep is the most bytes that one step sends.
	maxHealStep = 32 << 20
)

// LostWrite is data that a recovery point cannot read.
type LostWrite struct {
	// Lost are sorted ranges. Without Whole, there is one, of any length.
	Lost []redoubt.Extent `json:"lost"`
	// Whole includes them, and has the checksum CRC. It is empty if the server knows no checksum.
	Whole redoubt.Extent `json:"whole,omitzero"`
	CRC   uint32         `json:"crc,omitempty"`
}

// span returns the whole blocks that must be read for w.
func (w *LostWrite) span(d redoubt.Disk) redoubt.Extent {
	e := cmp.Or(w.Whole, w.Lost[0])
	return extents.Widen([]redoubt.Extent{e}, LeafSize)[0].Intersect(redoubt.Extent{Len: d.Size})
}

func (w *LostWrite) valid(d redoubt.Disk) bool {
	end := w.Whole.Off
	for _, e := range w.Lost {
		if e.Empty() || e.Off < end || !e.Within(d.Size) {
			return false
		}
		end = e.End()
	}
	if w.Whole.Empty() {
		return len(w.Lost) == 1
	}
	return len(w.Lost) > 0 && w.Whole.Within(d.Size) && end <= w.Whole.End() && w.Whole.Len <= redoubt.MaxWriteData
}

// LostLister is an Image that knows which of its data is lost.
type LostLister interface {
	// LostWrites lists about maxBytes of lost data from an offset on, and returns a later offset up
	// to which the list is complete.
	LostWrites(ctx context.Context, d redoubt.Disk, from, maxBytes uint64) (list []LostWrite, next uint64, err error)
}

type lostRequest struct {
	Disk     redoubt.DiskID `json:"disk"`
	From     uint64         `json:"from"`
	MaxBytes uint64         `json:"max_bytes"`
}

type lostAnswer struct {
	Writes []LostWrite `json:"writes"`
	Next   uint64      `json:"next"`
}

func (p *serverConn) listLost(b []byte) ([]byte, error) {
	r, err := wire.DecodeJSON[lostRequest](b)
	if err != nil {
		return nil, err
	}
	o, disk, err := p.diskInSlot(slotBase, r.Disk)
	if err != nil {
		return nil, err
	}
	lister, ok := o.image.(LostLister)
	if !ok || r.From >= disk.Size {
		return nil, wire.BadFrame("the peer asked for lost data outside of a recovery point")
	}
	var a lostAnswer
	if a.Writes, a.Next, err = lister.LostWrites(p.ctx, disk, r.From, min(r.MaxBytes, maxHealStep)); err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

func (c *Client) listLost(d redoubt.Disk, from, maxBytes uint64) (a lostAnswer, err error) {
	b, err := c.call(frameListLost, lostRequest{d.ID, from, maxBytes}, frameLost)
	if err == nil {
		a, err = wire.DecodeJSON[lostAnswer](b)
	}
	if err == nil && (a.Next <= from || slices.ContainsFunc(a.Writes, func(w LostWrite) bool { return !w.valid(d) })) {
		err = wire.BadFrame("the peer sent a malformed list of the lost data of disk %s", d.Name)
	}
	return a, err
}

// HealOptions describe the writer that sends lost data again.
type HealOptions struct {
	Group  redoubt.GroupID
	UUID   string
	Disks  Disks
	Writes Writes
	// JournalBytes is the size of the journal. A step sends a small part of that.
	JournalBytes int64
	// Trusted reports whether a disk's data may be sent although no checksum confirms it.
	Trusted func(redoubt.DiskID) bool
	// Missing, if set, returns the sorted parts of a range that the writer has no copy of.
	Missing func(redoubt.DiskID, redoubt.Extent) []redoubt.Extent
	Sender  Rewriter
}

// Rewriter replicates ranges as they are, unless allowed returns an error. A blockdev.Group is one.
type Rewriter interface {
	WriteIf(ctx context.Context, d redoubt.DiskID, data []byte, off uint64, allowed func() error) error
	TrimIf(ctx context.Context, d redoubt.DiskID, e redoubt.Extent, allowed func() error) error
}

// Healing is one sweep over a group's disks. The zero value is its beginning.
type Healing struct {
	Disk redoubt.DiskID // where it continues
	Off  uint64
	Done bool

	Sent      uint64 // bytes, including trims
	Unchecked uint64 // those of them that no checksum has confirmed

	// What could not be sent.
	Wrong   Unhealed // it does not match the checksum of the lost write
	Doubted Unhealed // it has no checksum, and its disk is not trusted
	Missing Unhealed // the writer has no copy, or cannot read it
}

// Unhealed counts lost data, and says where the first of it is.
type Unhealed struct {
	Bytes uint64
	Disk  redoubt.Disk
	Off   uint64
}

func (u *Unhealed) add(d redoubt.Disk, list []redoubt.Extent) {
	for _, e := range list {
		if u.Bytes == 0 {
			u.Disk, u.Off = d, e.Off
		}
		u.Bytes += e.Len
	}
}

// String describes the data for an operator.
func (u Unhealed) String() string {
	return fmt.Sprintf("%d bytes, starting at offset %d of disk %s", u.Bytes, u.Off, u.Disk.Name)
}

// HealRest returns the pause after so many sweeps in a row, of which the last took that long. The
// first pause gives the server time to notice that nothing is lost any more.
func HealRest(sweeps int, took time.Duration) time.Duration {
	return max(min(5*time.Second<<min(sweeps-1, 8), time.Minute), min(10*took, time.Hour))
}

// Step sends the next part of the lost data, and returns the point that lacks it. The caller should
// wait until the server has the writes before it takes another step.
func (h *Healing) Step(ctx context.Context, c *Client, o HealOptions) (redoubt.Position, error) {
	v := verification{c: c, o: Options{Group: o.Group, UUID: o.UUID, Writes: o.Writes}}
	if err := v.first(); err != nil {
		return v.base.At, err
	}
	at, disks := v.base.At, v.base.Disks
	d, found := redoubt.Disk{}, false
	for _, k := range disks {
		if unfinished := k.ID > h.Disk || k.ID == h.Disk && h.Off < k.Size; unfinished && (!found || k.ID < d.ID) {
			d, found = k, true
		}
	}
	if h.Done = !found; h.Done {
		return at, nil
	}
	if d.ID != h.Disk {
		h.Disk, h.Off = d.ID, 0
	}
	budget := uint64(min(max(o.JournalBytes/8, 1), maxHealStep))
	lost, err := c.listLost(d, h.Off, budget)
	if err != nil {
		return at, err
	}
	s := &healStep{Healing: h, o: o, disk: d, seen: at.LSN}
	for i := range lost.Writes {
		s.spans = append(s.spans, lost.Writes[i].span(d))
	}
	s.spans = extents.Union(s.spans)
	next := lost.Next
	for _, w := range lost.Writes {
		reached := w.span(d).End()
		if w.Whole.Empty() {
			reached, err = s.healRange(ctx, w.span(d), budget)
		} else {
			err = s.heal(ctx, &w)
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return at, err
		}
		if reached < w.span(d).End() {
			next = reached
			break
		}
	}
	h.Off = next
	h.Done = h.Off >= d.Size && !slices.ContainsFunc(disks, func(k redoubt.Disk) bool { return k.ID > d.ID })
	return at, nil
}

// healStep is the work on one list of lost writes.
type healStep struct {
	*Healing
	o     HealOptions
	disk  redoubt.Disk
	spans []redoubt.Extent // of the lost writes

	read    uint64 // bytes
	seen    redoubt.LSN
	written []redoubt.Extent // the writes up to seen that came after the point, and touch the spans
}

var errOverwritten = errors.New("a client has written to the range")

// overlapsAny reports whether e shares a byte with a result of extents.Union.
func overlapsAny(list []redoubt.Extent, e redoubt.Extent) bool {
	i := sort.Search(len(list), func(i int) bool { return list[i].End() > e.Off })
	return i < len(list) && list[i].Overlaps(e)
}

// catchUp brings written up to date.
func (s *healStep) catchUp() (err error) {
	known := len(s.written)
	s.seen, err = s.o.Writes.Since(s.seen, func(d redoubt.DiskID, e redoubt.Extent) {
		if d == s.disk.ID && overlapsAny(s.spans, e) {
			s.written = append(s.written, e)
		}
	})
	if len(s.written) > known {
		s.written = extents.Union(s.written)
	}
	return err
}

// without returns the parts of list that are not in other, which is a result of extents.Union.
func without(list, other []redoubt.Extent) (rest []redoubt.Extent) {
	for _, e := range list {
		rest = append(rest, extents.Without(e, other)...)
	}
	return rest
}

// mayTrust reports whether data may be sent without a checksum.
func (s *healStep) mayTrust() bool { return s.Wrong.Bytes == 0 && s.o.Trusted(s.disk.ID) }

// sendable returns the parts of list that are still lost and that the writer has, and what it lacks of span.
func (s *healStep) sendable(list []redoubt.Extent, span redoubt.Extent) (todo, missing []redoubt.Extent, err error) {
	if err := s.catchUp(); err != nil {
		return nil, nil, err
	}
	if s.o.Missing != nil {
		missing = s.o.Missing(s.disk.ID, span)
	}
	list = without(list, s.written)
	todo = without(list, missing)
	s.Missing.add(s.disk, without(list, todo))
	return todo, missing, nil
}

// readDisk returns nil if the disk is damaged in that range.
func (s *healStep) readDisk(e redoubt.Extent) ([]byte, error) {
	data := make([]byte, e.Len)
	s.read += e.Len
	err := s.o.Disks.ReadCurrent(s.disk.ID, data, e.Off)
	damaged := redoubt.IsLost(err) || errors.Is(err, redoubt.ErrCorrupt)
	if transient := errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, redoubt.ErrClosed); redoubt.IsUnreachable(err) || transient && !damaged {
		return nil, err
	} else if err != nil {
		return nil, nil
	}
	return data, s.catchUp()
}

// heal sends the lost blocks of a write whose checksum is known.
func (s *healStep) heal(ctx context.Context, w *LostWrite) error {
	span, blocks := w.span(s.disk), extents.Widen(slices.Clone(w.Lost), LeafSize)
	blocks[len(blocks)-1] = blocks[len(blocks)-1].Intersect(span)
	todo, missing, err := s.sendable(blocks, span)
	if err != nil || len(todo) == 0 {
		return err
	}
	var data []byte
	if len(missing) == 0 && !overlapsAny(s.written, w.Whole) {
		if data, err = s.readDisk(span); err != nil {
			return err
		}
	}
	part := func(e redoubt.Extent) []byte { return data[e.Off-span.Off:][:e.Len:e.Len] }
	if data == nil || overlapsAny(s.written, w.Whole) { // The checksum is of no use.
		for _, e := range todo {
			if _, err := s.healRange(ctx, e, math.MaxUint64); err != nil {
				return err
			}
		}
		return nil
	}
	if redoubt.Checksum(part(w.Whole)) != w.CRC {
		s.Wrong.add(s.disk, todo)
		return nil
	}
	for _, rest := range todo {
		for !rest.Empty() {
			e := redoubt.Extent{Off: rest.Off, Len: min(rest.Len, redoubt.MaxWriteData)}
			if err := s.send(ctx, e, part(e), true); err != nil {
				return err
			}
			rest = redoubt.Extent{Off: e.End(), Len: rest.Len - e.Len}
		}
	}
	return nil
}

// healRange sends a range that has no checksum, until the step has read budget bytes. It returns how far it got.
func (s *healStep) healRange(ctx context.Context, all redoubt.Extent, budget uint64) (reached uint64, err error) {
	todo, _, err := s.sendable([]redoubt.Extent{all}, all)
	if err != nil || !s.mayTrust() {
		s.Doubted.add(s.disk, todo)
		return all.End(), err
	}
	for _, rest := range todo {
		for !rest.Empty() {
			if s.read >= budget {
				return rest.Off, nil
			}
			e, data := rest, []byte(nil)
			next, more := s.o.Disks.NextData(s.disk.ID, e.Off)
			if more {
				next = extents.Widen([]redoubt.Extent{next}, LeafSize)[0]
				e = e.Intersect(redoubt.Extent{Len: next.Off})
			}
			hole := !e.Empty()
			if !hole {
				e = redoubt.Extent{Off: rest.Off, Len: min(rest.Len, redoubt.MaxWriteData, max(next.End(), rest.Off+LeafSize)-rest.Off)}
				data, err = s.readDisk(e)
			}
			switch {
			case err != nil:
			case !hole && data == nil:
				s.Missing.add(s.disk, []redoubt.Extent{e})
			case hole || data[0] == 0 && bytes.Equal(data[1:], data[:len(data)-1]):
				err = s.send(ctx, e, nil, false)
			default:
				err = s.send(ctx, e, data, false)
			}
			if err != nil {
				return 0, err
			}
			rest = redoubt.Extent{Off: e.End(), Len: rest.Len - e.Len}
		}
	}
	return all.End(), nil
}

// send journals the data of a range, or a trim if data is nil. It leaves out what clients have
// written, and leaves a part to the next sweep if a client writes to it at the last moment.
func (s *healStep) send(ctx context.Context, all redoubt.Extent, data []byte, checked bool) error {
	for _, e := range extents.Without(all, s.written) {
		allowed := func() error {
			err := s.catchUp()
			if err == nil && overlapsAny(s.written, e) {
				return errOverwritten
			}
			return err
		}
		var err error
		if data == nil {
			err = s.o.Sender.TrimIf(ctx, s.disk.ID, e, allowed)
		} else {
			err = s.o.Sender.WriteIf(ctx, s.disk.ID, data[e.Off-all.Off:][:e.Len:e.Len], e.Off, allowed)
		}
		if errors.Is(err, errOverwritten) {
			continue
		} else if err != nil {
			return err
		}
		if s.Sent += e.Len; !checked {
			s.Unchecked += e.Len
		}
	}
	return nil
}
