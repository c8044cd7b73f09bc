package export

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/peers"
)

const (
	methodStandby = "export.standby" // standbyRequest and perhaps a delta -> the log's last LSN

	standbySegment = 4 << 20
	standbyMax     = 4 * unsafeMax // beyond that, flushes wait
	// unusedLogTime is how long a log that no document names is kept after its last request.
	unusedLogTime = 10 * time.Second
)

// standbyRequest renews a lease, and may bring writes for a log.
type standbyRequest struct {
	Group   redoubt.GroupID `json:"group"`
	Epoch   redoubt.Epoch   `json:"epoch"`
	Log     string          `json:"log"`
	Create  bool            `json:"create,omitempty"`
	Probe   bool            `json:"probe,omitempty"`   // the disks are not served yet, so no lease is wanted
	Head    redoubt.LSN     `json:"head"`              // what the log has confirmed before
	Stored  redoubt.LSN     `json:"stored"`            // all writes up to it are safe or released
	Flushed redoubt.LSN     `json:"flushed,omitempty"` // the log must reach it, as far as Stored allows
}

// standbyLogs keeps the flushed writes of other nodes' productions until they are safe. Each log is a
// journal with the production's LSNs. A baseline record stands for a record that changes no disk if it
// has data, and otherwise for one that was skipped because it was safe.
type standbyLogs struct {
	*node
	fs         func(fileKey) vfs.FS
	logs       sync.Map    // *standbyLog, by ID
	leaderless atomic.Bool // for longer than an election takes

	isolated atomic.Pointer[time.Time] // when this node was last cut off from all others; nil if never
}

type standbyLog struct {
	heard   atomic.Pointer[time.Time] // the last request, or the log's first use by this process
	renewed atomic.Bool               // this process has had a request

	mu      waitlock.Mutex
	journal *journal.Journal // nil until it is opened
}

func (sl *standbyLogs) logDir(id string) string {
	return filepath.Join(filepath.Dir(sl.o.Dir), "standby", id)
}

func (sl *standbyLogs) standbyLog(id string) *standbyLog {
	l, ok := sl.logs.Load(id)
	if !ok {
		fresh := &standbyLog{}
		fresh.heard.Store(new(time.Now()))
		l, _ = sl.logs.LoadOrStore(id, fresh)
	}
	return l.(*standbyLog)
}

func (sl *standbyLogs) silence(id string) time.Duration {
	return time.Since(*sl.standbyLog(id).heard.Load())
}

// withLog calls use with the log that r names, and creates it first if r says so.
func (sl *standbyLogs) withLog(r standbyRequest, use func(*journal.Journal) error) (err error) {
	if err := redoubt.ValidName("standby log", r.Log); err != nil {
		return err
	}
	l := sl.standbyLog(r.Log)
	l.mu.Lock()
	defer l.mu.Unlock()
	if sl.ctx.Err() != nil {
		return redoubt.ErrClosed
	}
	if l.journal == nil {
		if l.journal, err = sl.openLog(r); err != nil {
			return err
		}
	}
	return use(l.journal)
}

func (sl *standbyLogs) openLog(r standbyRequest) (*journal.Journal, error) {
	dir := sl.logDir(r.Log)
	params, err := cryptfs.ReadParams(dir)
	if r.Create && params == nil && err == nil {
		params, err = sl.createLogDir(dir, r.Group)
	}
	if err != nil {
		return nil, err
	}
	key, err := keyOf(dir, params, sl.o.Keys)
	if err != nil {
		return nil, err
	}
	return journal.Open(dir, journal.Options{Create: r.Create, Start: redoubt.Position{Epoch: r.Epoch, LSN: r.Stored},
		SegmentSize: standbySegment, MaxBytes: standbyMax, FS: sl.fs(key), Logger: sl.o.Logger})
}

func (sl *standbyLogs) createLogDir(dir string, id redoubt.GroupID) (*cryptfs.Params, error) {
	g, err := sl.o.Store.History().Group(id)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(sl.o.Store.MakeRoom(sl.o.Dir, exportRoom), vfs.MakeDir(vfs.OS, dir, 2)); err != nil {
		return nil, err
	}
	params, err := cryptfs.NewParams(sl.o.Keys, g.UUID)
	if params != nil {
		err = params.Write(dir)
	}
	return params, err
}

// answer handles a request of a serving node.
func (sl *standbyLogs) answer(ctx context.Context, body []byte) ([]byte, error) {
	var r standbyRequest
	batch, err := peers.Decode(body, &r)
	if err != nil {
		return nil, err
	}
	current := func() error {
		if g, _ := sl.o.Node.Catalog().Group(r.Group); g.Epoch > r.Epoch {
			return epochOver(r.Group, r.Epoch)
		}
		return nil
	}
	var head redoubt.LSN
	err = sl.withLog(r, func(j *journal.Journal) error {
		if err := current(); err != nil { // The log must not change between two attempts to replay it.
			return err
		}
		if l := sl.standbyLog(r.Log); !r.Probe {
			l.heard.Store(new(time.Now()))
			l.renewed.Store(true)
		}
		if sl.leaderless.Load() { // The majority may have failed over without this node.
			return fmt.Errorf("the standby has no contact with a quorum: %w", redoubt.ErrState)
		}
		if len(batch) == 0 { // A takeover writes the log to a journal and to an overlay.
			if err := sl.o.Store.MakeRoom(sl.o.Dir, exportRoom+2*uint64(j.Stats().UsedBytes)); err != nil {
				return err
			}
		}
		if j.Head().LSN < r.Head || len(batch) == 0 && j.Detached() {
			return damaged(sl.logDir(r.Log), "the standby log was deleted, or replaced by an older copy")
		}
		if err := errors.Join(j.SetApplied(min(r.Stored, j.Durable())), appendBatch(j, batch, r.Stored)); err != nil {
			return err
		}
		if err := skipTo(j, min(r.Flushed, r.Stored)); err != nil {
			return err
		}
		head = j.Head().LSN
		return errors.Join(j.Sync(ctx, head), current())
	})
	return peers.Encode(head), err
}

// appendBatch appends the records of a delta that the log lacks. The delta may skip records up to stored.
func appendBatch(j *journal.Journal, batch []byte, stored redoubt.LSN) error {
	if len(batch) == 0 {
		return nil
	}
	d, err := ship.Parse(batch)
	if err != nil {
		return err
	}
	writes, err := d.Writes()
	if err != nil {
		return err
	}
	next := j.Head().LSN + 1
	if d.First > max(next, stored+1) || d.Last-d.First >= mirrorRecords {
		return fmt.Errorf("the writes %d to %d do not continue the standby log at %d: %w", d.First, d.Last, next, redoubt.ErrGap)
	}
	if err := skipTo(j, max(d.First, 1)-1); err != nil {
		return err
	}
	next = j.Head().LSN + 1
	var records []redoubt.Write
	for lsn := next; lsn-1 < d.Last; lsn++ {
		records = append(records, redoubt.Write{LSN: lsn, Time: d.FirstTime, Kind: redoubt.KindBaseline, Data: []byte{0}})
	}
	for _, w := range writes {
		if w.LSN >= next {
			records[w.LSN-next] = w
		}
	}
	return j.AppendReplica(d.Epoch, records)
}

// skipTo extends the log to an LSN without the writes in between.
func skipTo(j *journal.Journal, to redoubt.LSN) error {
	head := j.Head()
	if to <= head.LSN {
		return nil
	}
	if to-head.LSN > mirrorRecords {
		return j.Reset(redoubt.Position{Epoch: head.Epoch, LSN: to})
	}
	records, at := make([]redoubt.Write, to-head.LSN), j.HeadTime()
	for i := range records {
		records[i] = redoubt.Write{LSN: head.LSN + 1 + redoubt.LSN(i), Time: at, Kind: redoubt.KindBaseline}
	}
	return j.AppendReplica(head.Epoch, records)
}

// checkLog reads a log, and returns the LSN after which it omits no write.
func (sl *standbyLogs) checkLog(id string) (after redoubt.LSN, err error) {
	err = sl.withLog(standbyRequest{Log: id}, func(j *journal.Journal) error {
		after = max(j.Applied(), j.Tail()-1)
		return j.Visit(after+1, func(w *redoubt.Write) error {
			if w.Kind == redoubt.KindBaseline && len(w.Data) == 0 {
				after = w.LSN
			}
			return nil
		})
	})
	return after, err
}

// readLog calls fn with the log's writes after an LSN, and returns the last LSN that it covers.
func (sl *standbyLogs) readLog(id string, after redoubt.LSN, fn func(*redoubt.Write) error) (head redoubt.LSN, err error) {
	err = sl.withLog(standbyRequest{Log: id}, func(j *journal.Journal) error {
		if head = max(after, j.Head().LSN); head == after {
			return nil
		}
		return j.Visit(after+1, func(w *redoubt.Write) error {
			if !changesDisk(w) {
				return nil
			}
			return fn(w)
		})
	})
	return head, err
}

// replay makes the log's writes the first ones of a production that this node has taken over.
// It continues an attempt that was interrupted.
func (sl *standbyLogs) replay(ctx context.Context, id string, in *Instance) (recovered redoubt.LSN, err error) {
	lsn := in.Point.LSN
	// Nothing stores the writes yet, so the journal has to keep all of them.
	if _, err := in.journal.Cursor(storeCursor, lsn); err != nil {
		return 0, err
	}
	limit := in.journal.Stats().MaxBytes
	in.journal.SetMaxBytes(max(limit, 2*standbyMax))
	defer in.journal.SetMaxBytes(limit)
	recovered, err = sl.readLog(id, in.Point.LSN, func(w *redoubt.Write) error {
		if lsn++; lsn <= in.Head().LSN {
			return nil
		}
		renumbered := *w
		renumbered.LSN = lsn
		return in.disks.Replicate(in.Epoch, []redoubt.Write{renumbered})
	})
	if err != nil {
		return 0, err
	}
	return recovered, in.journal.Sync(ctx, lsn)
}

// deleteUnusedLogs deletes the logs that no current document names.
func (sl *standbyLogs) deleteUnusedLogs(ctx context.Context) error {
	entries, err := os.ReadDir(sl.logDir(""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if id := e.Name(); sl.silence(id) > unusedLogTime && sl.o.Node.Barrier(ctx) == nil && !sl.named(id) {
			_ = sl.standbyLog(id).close() // Its content no longer matters.
			err = errors.Join(err, os.RemoveAll(sl.logDir(id)))
			sl.logs.Delete(id)
		}
	}
	return err
}

func (sl *standbyLogs) named(id string) bool {
	c := sl.o.Node.Catalog()
	for _, g := range c.Groups() {
		if s, _, err := readServing(c, g); err != nil || s.Log == id {
			return true
		}
	}
	return false
}

func (sl *standbyLogs) closeLogs() (err error) {
	for _, l := range sl.logs.Range {
		err = errors.Join(err, l.(*standbyLog).close())
	}
	return err
}

func (l *standbyLog) close() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.journal != nil {
		err, l.journal = l.journal.Close(), nil
	}
	return err
}
