package events

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	// The spool's limits. Events beyond them are only counted.
	maxSpoolEvents = 4096
	maxSpoolBytes  = 4 << 20

	// Of one person's unsuccessful calls, a daemon records this many in an hour, and counts the rest.
	deniedPerHour = 20
	failedPerHour = 200
	maxCallers    = 1024

	deliverTimeout = 30 * time.Second

	actionOmit = "omit"
)

// A Batch is consecutive events of one stream. Each run of a daemon is a stream with a random name,
// so a spool that was restored from a backup never reuses a serial number.
type Batch struct {
	Stream string
	First  uint64 // serial number of the first event, from 1
	Events []Event
}

// A DeliverFunc adds a batch to the log, and returns the serial number of the last event of its
// stream that the log has. It may be called again with the same events.
type DeliverFunc func(context.Context, Batch) (stored uint64, err error)

// RecorderOptions configure NewRecorder. All fields are required.
type RecorderOptions struct {
	Node   string
	FS     vfs.FS
	Path   string // of the spool file
	Logger *slog.Logger
}

// A Recorder takes the events of one daemon. It keeps them in a spool file until the log has them,
// so it works on a protected host and without a quorum. It is safe for concurrent use.
type Recorder struct {
	o             RecorderOptions
	stream        string
	save, deliver bell.Bell
	warnings      complaint.Causes

	mu       sync.Mutex
	spool    spool
	bytes    int           // of the events in the spool
	serial   uint64        // of this stream's newest event
	saved    uint64        // serial up to which writing the spool has been tried
	progress chan struct{} // closed and replaced after each write and delivery
	failures map[failure]int
}

// spool is the content of the spool file.
type spool struct {
	Entries []entry
	Omitted int `json:",omitempty"` // events that did not fit
}

type entry struct {
	Stream string
	Serial uint64
	Event  Event
}

// failure is a class of unsuccessful calls that share an hourly limit.
type failure struct{ person, outcome string }

func (f failure) limit() int {
	if f.outcome == Denied {
		return deniedPerHour
	}
	return failedPerHour
}

// NewRecorder reads the spool. An unreadable one must not stop the daemon, so it is set aside and
// reported in the log.
func NewRecorder(o RecorderOptions) *Recorder {
	r := &Recorder{o: o, stream: rand.Text(), save: bell.New(), deliver: bell.New(), progress: make(chan struct{}), failures: map[failure]int{}}
	if err := readFile(o.FS, o.Path, &r.spool); err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.spool = spool{}
		err = errors.Join(err, o.FS.Rename(o.Path, o.Path+".damaged"))
		o.Logger.Error("cannot read the events that were waiting for delivery", "file", o.Path, "err", err)
		r.Record(Event{Kind: KindLog, Action: actionOmit, Object: Site, Outcome: Failed, Text: fmt.Sprintf("events may be missing, because %s cannot be read: %v", o.Path, err)})
	}
	r.bytes = sizeOf(r.spool.Entries)
	r.deliver.Ring()
	return r
}

func sizeOf(entries []entry) (n int) {
	for i := range entries {
		n += len(entries[i].Event.appendRecord(nil))
	}
	return n
}

// Record adds an event to the log, soon and exactly once. It sets Node, and Time if that is zero.
// It never waits or fails. A nil Recorder discards the event.
func (r *Recorder) Record(e Event) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if (e.Kind == KindAction || e.Kind == KindLock) && e.Outcome != OK {
		f := failure{e.Person, e.Outcome}
		if r.failures[f] == 0 && len(r.failures) >= maxCallers {
			f.person = ""
		}
		if r.failures[f]++; r.failures[f] > f.limit() {
			return
		}
	}
	r.add(e)
}

// add puts an event into the spool. The caller holds mu.
func (r *Recorder) add(e Event) {
	if e.Node = r.o.Node; e.Time.IsZero() {
		e.Time = time.Now()
	}
	if r.full() {
		r.spool.Omitted++
	} else {
		r.serial++
		added := entry{r.stream, r.serial, e.clean()}
		r.spool.Entries, r.bytes = append(r.spool.Entries, added), r.bytes+sizeOf([]entry{added})
	}
	r.save.Ring()
	r.deliver.Ring()
}

func (r *Recorder) full() bool {
	return len(r.spool.Entries) >= maxSpoolEvents || r.bytes >= maxSpoolBytes
}

// Sync waits until the events recorded so far are in the spool file, writing it has failed, or ctx
// is done.
func (r *Recorder) Sync(ctx context.Context) {
	r.await(ctx, func(serial uint64) bool { return r.saved >= serial })
}

// Flush waits until the events recorded so far are in the log, or ctx is done.
func (r *Recorder) Flush(ctx context.Context) {
	r.await(ctx, func(serial uint64) bool {
		waiting := r.spool.Entries
		return len(waiting) == 0 || waiting[0].Stream == r.stream && waiting[0].Serial > serial
	})
}

func (r *Recorder) await(ctx context.Context, done func(serial uint64) bool) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for serial := r.serial; !done(serial) && ctx.Err() == nil; {
		progress := r.progress
		r.mu.Unlock()
		select {
		case <-progress:
		case <-ctx.Done():
		}
		r.mu.Lock()
	}
}

// advance wakes Sync and Flush. The caller holds mu.
func (r *Recorder) advance() {
	close(r.progress)
	r.progress = make(chan struct{})
}

// Run saves and delivers events until ctx is done, and then saves what is left. It is called once.
func (r *Recorder) Run(ctx context.Context, deliver DeliverFunc) {
	var delivering sync.WaitGroup
	delivering.Go(func() { r.deliverAll(ctx, deliver) })
	hour := time.NewTicker(time.Hour)
	defer hour.Stop()
	written := true // false while the file is out of date, for example because the disk was full
	for ctx.Err() == nil {
		select {
		case <-r.save:
			written = r.write()
		case <-hour.C:
			if r.reportFailures(); !written {
				r.save.Ring()
			}
		case <-ctx.Done():
		}
	}
	delivering.Wait()
	if r.reportFailures(); len(r.save) > 0 || !written {
		r.write()
	}
}

// write replaces the spool file. Each attempt writes a new file, so no failed sync is repeated.
func (r *Recorder) write() (ok bool) {
	r.mu.Lock()
	content, serial := spool{slices.Clone(r.spool.Entries), r.spool.Omitted}, r.serial
	r.mu.Unlock()
	err := writeFile(r.o.FS, r.o.Path, content)
	if err != nil {
		r.warnings.Warn(r.o.Logger, time.Now(), "write", "cannot save events; a restart would lose those that are not yet delivered", "file", r.o.Path, "err", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.saved = serial
	r.advance()
	return err == nil
}

// reportFailures records how many unsuccessful calls exceeded their limit, and resets the limits.
func (r *Recorder) reportFailures() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for f, n := range r.failures {
		if n > f.limit() {
			r.add(Event{Kind: KindLog, Action: actionOmit, Object: Site, Person: f.person, Outcome: f.outcome,
				Text: fmt.Sprintf("%d more calls with this outcome in the last hour were not recorded", n-f.limit())})
		}
	}
	clear(r.failures)
}

func (r *Recorder) deliverAll(ctx context.Context, deliver DeliverFunc) {
	delay := backoff.Delay{Min: 200 * time.Millisecond, Max: 15 * time.Second}
	for ctx.Err() == nil {
		b := r.next()
		if len(b.Events) == 0 {
			r.deliver.Wait(ctx, nil)
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, deliverTimeout)
		stored, err := deliver(attempt, b)
		cancel()
		if err == nil && stored >= b.First {
			r.remove(int(min(stored-b.First+1, uint64(len(b.Events)))))
			delay.Reset()
			continue
		}
		r.o.Logger.Debug("events are waiting for the secondary site", "err", err)
		_ = delay.Wait(ctx) // The loop checks ctx.
	}
}

// next returns the oldest events that wait.
func (r *Recorder) next() (b Batch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, e := range r.spool.Entries {
		if i == 0 {
			b.Stream, b.First = e.Stream, e.Serial
		}
		if e.Stream != b.Stream || i == MaxBatch {
			break
		}
		b.Events = append(b.Events, e.Event)
	}
	return b
}

// remove forgets the n oldest events, which the log now has.
func (r *Recorder) remove(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes -= sizeOf(r.spool.Entries[:n])
	r.spool.Entries = slices.Delete(r.spool.Entries, 0, n)
	if omitted := r.spool.Omitted; omitted > 0 && !r.full() {
		r.spool.Omitted = 0
		r.add(Event{Kind: KindLog, Action: actionOmit, Object: Site, Outcome: Failed,
			Text: fmt.Sprintf("%d events were not recorded, because too many were already waiting for the secondary site", omitted)})
	}
	r.save.Ring()
	r.advance()
}
