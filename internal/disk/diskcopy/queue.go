package diskcopy

import (
	"context"

	"github.com/redoubt-dr/redoubt"
)

const (
	// RecordSize is the longest range of a copy record, so that its data fits into one write.
	RecordSize = redoubt.MaxWriteData
	// BatchRecords bounds the records of one append: a page of the journal holds about so many.
	BatchRecords = 64
	// saveEvery is how many bytes may be sent again after a crash.
	saveEvery = 64 << 20
)

// Progress is how far a copy has come. Disks are copied in the order of their numbers. It is stored as JSON.
type Progress struct {
	Disk   redoubt.DiskID `json:"disk"`   // the disk being copied
	Next   uint64         `json:"next"`   // the other site has everything of Disk below it
	Copied uint64         `json:"copied"` // bytes of copy records that were acknowledged
}

// Passed returns how many bytes of d the copy has passed.
func (p Progress) Passed(d redoubt.Disk) uint64 {
	switch {
	case d.ID < p.Disk:
		return d.Size
	case d.ID == p.Disk:
		return min(d.Size, p.Next)
	}
	return 0
}

// Options connect a Queue to a journal and its reader. Append and Acked are always required.
type Options struct {
	Append func([]redoubt.Write) error // appends all of the records or none, and sets their LSNs
	Acked  func() redoubt.LSN          // the last record that the other site has

	// Limit returns the number of unacknowledged bytes above which Send waits. Nil means no limit.
	Limit func() uint64
	// AwaitAck returns when Acked may have changed, or ctx is done. Limit and Drain require it.
	AwaitAck func(ctx context.Context)
	// BeforeSend, if set, is called before Send appends records, and may hold the copy back.
	BeforeSend func(ctx context.Context) error
	// OnSend, if set, is told how many bytes Send has added to the journal.
	OnSend func(bytes uint64)
	// OnProgress, if set, is called when the progress may have changed. It makes that durable if save is set.
	OnProgress func(p Progress, save bool) error
}

// Queue appends copy records, and tracks them until they are acknowledged. It is for one goroutine.
type Queue struct {
	o       Options
	unacked []record // in the journal's order
	bytes   uint64   // the sum of their weights

	scanned Progress // all before it is in the journal, or needs no record
	stored  Progress
	unsaved uint64 // bytes since the progress was saved
}

// record is a record in the journal. One with a disk and an empty extent only marks how far the scan
// had come by then.
type record struct {
	lsn    redoubt.LSN
	disk   redoubt.DiskID // 0 for a baseline
	extent redoubt.Extent
}

// weight counts whole blocks, so that the limit also bounds the number of records.
func weight(e redoubt.Extent) uint64 { return (e.Len + BlockSize - 1) / BlockSize * BlockSize }

// NewQueue returns an empty queue for a copy that continues at from.
func NewQueue(o Options, from Progress) *Queue { return &Queue{o: o, scanned: from, stored: from} }

// Push appends records at once, whatever the limit.
func (q *Queue) Push(ws []redoubt.Write) error {
	if err := q.o.Append(ws); err != nil {
		return err
	}
	for i := range ws {
		q.unacked = append(q.unacked, record{ws[i].LSN, ws[i].Disk, ws[i].Extent})
		q.bytes += weight(ws[i].Extent)
	}
	return nil
}

// Baseline appends the record that ends a copy, and returns its LSN.
func (q *Queue) Baseline() (redoubt.LSN, error) {
	ws := []redoubt.Write{{Kind: redoubt.KindBaseline}}
	err := q.Push(ws)
	return ws[0].LSN, err
}

// Send appends copy records for ranges of a disk. It waits while the queue is over its limit.
func (q *Queue) Send(ctx context.Context, d redoubt.DiskID, extents ...redoubt.Extent) error {
	var ws []redoubt.Write
	for _, e := range extents {
		for off := e.Off; off < e.End(); off += RecordSize - off%RecordSize {
			ws = append(ws, redoubt.Write{Disk: d, Kind: redoubt.KindCopy, Extent: e.Intersect(redoubt.Extent{Off: off, Len: RecordSize - off%RecordSize})})
		}
	}
	for len(ws) > 0 {
		room, err := q.awaitRoom(ctx)
		if err != nil {
			return err
		}
		n, bytes, used := 0, uint64(0), uint64(0)
		for ; n < min(len(ws), BatchRecords) && used <= room; n++ {
			bytes, used = bytes+ws[n].Extent.Len, used+weight(ws[n].Extent)
		}
		if err := q.Push(ws[:n]); err != nil {
			return err
		}
		if ws = ws[n:]; q.o.OnSend != nil {
			q.o.OnSend(bytes)
		}
	}
	return nil
}

// awaitRoom waits until records may be sent, and returns how far the queue is below its limit.
func (q *Queue) awaitRoom(ctx context.Context) (room uint64, err error) {
	limit := uint64(redoubt.MaxDiskSize)
	if q.o.Limit != nil {
		err = q.await(ctx, func() bool { limit = q.o.Limit(); return q.bytes <= limit })
	}
	if err == nil && q.o.BeforeSend != nil {
		err = q.o.BeforeSend(ctx)
	}
	return limit - min(limit, q.bytes), err
}

// Drain waits until the other site has acknowledged all records.
func (q *Queue) Drain(ctx context.Context) error {
	return q.await(ctx, func() bool { return len(q.unacked) == 0 })
}

// await takes acknowledgements and reports the progress until done returns true.
func (q *Queue) await(ctx context.Context, done func() bool) error {
	for {
		if err := q.report(); err != nil || done() {
			return err
		}
		if q.o.AwaitAck(ctx); ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

func (q *Queue) report() error {
	if q.Unacked(); q.o.OnProgress == nil {
		return nil
	}
	save := q.unsaved >= saveEvery
	if save {
		q.unsaved = 0
	}
	return q.o.OnProgress(q.stored, save)
}

// Unacked takes the new acknowledgements, and returns how many bytes still lack one.
func (q *Queue) Unacked() uint64 {
	for acked := q.o.Acked(); len(q.unacked) > 0 && q.unacked[0].lsn <= acked; q.unacked = q.unacked[1:] {
		if r := q.unacked[0]; r.disk != 0 {
			q.bytes, q.unsaved = q.bytes-weight(r.extent), q.unsaved+r.extent.Len
			q.stored = Progress{r.disk, r.extent.End(), q.stored.Copied + r.extent.Len}
		}
	}
	return q.bytes
}
