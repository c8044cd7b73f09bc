package blockdev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
)

// Member is a disk of a group and where its content lies.
type Member struct {
	Disk    redoubt.Disk
	Backing Backing
}

// GroupOptions says how a group behaves. The zero value is usable.
type GroupOptions struct {
	Logger *slog.Logger
	Now    func() time.Time
	// MemoryLimit bounds the bytes that unapplied writes hold; writers wait
	// when it is reached. Default 256 MiB, at least 4 MiB.
	MemoryLimit int64
	// ApplyInterval is the longest time that a write stays in memory while the
	// backing keeps up. Default 500 ms.
	ApplyInterval time.Duration
	// SyncInterval and SyncBytes bound what is in the backings and not yet
	// durable there: the journal keeps it. Defaults 10 s, and half of the
	// journal but at most 2 GiB.
	SyncInterval time.Duration
	SyncBytes    int64
	// BacklogBytes is how much of the journal a burst of large writes may take
	// before they are copied to the backings; they wait for a SyncInterval at most.
	// Default half of a journal of 16 segments or more, at most 4 GiB; negative: none.
	BacklogBytes int64
	// LargeWrite is the length of the shortest such write in bytes. Default 32 KiB.
	LargeWrite int
	// FullWait is how long a write waits for room in the journal before it
	// fails with redoubt.ErrJournalFull, once nothing waits for the backings
	// any more. Default 0: it fails at once then. It also limits the wait for
	// a backing whose file system is full.
	FullWait time.Duration
	// OnFull, if not nil, is called when a write finds the journal full, with the
	// order held: it must not block. The write waits all the same.
	OnFull func()
	// OnRecord, if not nil, is called for each record that enters the journal, before a read
	// can see it and with the order held: it must not block or keep w.
	OnRecord func(w *redoubt.Write)
	// AfterWrite, if not nil, is called when a batch of a client's writes, which ends at last, is in the
	// journal. The client's replies wait for it, but no other client does. It must return when ctx ends.
	AfterWrite func(ctx context.Context, last redoubt.LSN, bytes int64)
	// AfterSync, if not nil, is called by each flush once the writes up to upTo are durable in the
	// journal. The flush waits for it, and returns its error.
	AfterSync func(ctx context.Context, upTo redoubt.LSN) error
	// BeforeReply, if not nil, is called before replies are sent to an NBD client. It may wait,
	// and its error ends the connection.
	BeforeReply func(ctx context.Context) error
	// AwaitUnreachable makes an NBD request wait as long as the data that it needs is unreachable; see
	// redoubt.IsUnreachable. Otherwise it fails, as the methods of Group and Volume always do.
	AwaitUnreachable bool
	// ReadOnly, if not nil, is what clients' writes fail with from the start.
	ReadOnly error
	// Gone are disks whose records the journal may still have, but that were
	// removed: they are in their backings already.
	Gone []redoubt.DiskID
}

func (o *GroupOptions) setDefaults(journalMax int64) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	o.MemoryLimit = cmp.Or(o.MemoryLimit, 256<<20)
	o.MemoryLimit = max(o.MemoryLimit, 4<<20)
	o.ApplyInterval = cmp.Or(max(o.ApplyInterval, 0), 500*time.Millisecond)
	o.SyncInterval = cmp.Or(max(o.SyncInterval, 0), 10*time.Second)
	o.LargeWrite = cmp.Or(max(o.LargeWrite, 0), 32<<10)
	if o.SyncBytes <= 0 {
		o.SyncBytes = min(journalMax/2, 2<<30)
	}
}

// Group is all disks of one protection group over one journal: one order of
// writes for all of them. All methods may be called concurrently.
type Group struct {
	j       *journal.Journal
	log     *slog.Logger
	o       GroupOptions
	lineup  atomic.Pointer[lineup] // replaced under mu
	chunks  chunkPool
	kick    bell.Bell     // asks the applier for a round now
	arrival bell.Bell     // tells it of the first write after a round
	syncNow bell.Bell     // asks the syncer
	stop    chan struct{} // closed when both shall end
	ends    sync.WaitGroup

	writeThrough atomic.Bool // see SetWriteThrough
	opened       time.Time
	waits        remoteWaits

	// mu is the order of the group: an LSN is given and its write laid over
	// the disk without letting mu go in between.
	mu       sync.Mutex
	recent   recent
	backlog  backlog
	room     room
	pace     pace
	large    []*record       // of the large writes after the last freeze
	places   []journal.Place // of the present submission
	head     redoubt.LSN     // last record that is in the journal and in memory
	settled  redoubt.LSN     // last record that has left memory, for the backings or the backlog
	written  redoubt.LSN     // last record before the backlog
	wanted   redoubt.LSN     // somebody waits until it is applied
	applied  redoubt.LSN     // last record that is in the backings, synced
	active   int64           // bytes held by writes after the last freeze
	used     int64           // bytes held by all writes in memory
	batches  int64           // bytes held for direct writes
	unsynced int64           // bytes that went to the backings since the last sync began
	syncing  int64           // bytes that the sync under way makes durable
	since    stages          // when the oldest write of each stage came
	rounds   uint64
	waiting  int
	stopped  int // nothing enters the order while it is not 0
	holds    int // how many hold clients' writes back
	readOnly error
	expiry   expiry
	space    spaceWait
	failed   error // latched
	closed   bool
	changed  chan struct{} // closed and replaced when any of the above lets a waiter go on
}

// OpenGroup opens the disks over j, lays what is in the journal but not in
// the backings over them, and starts the applier. The group owns the
// backings from now on, also when it fails; the journal stays the caller's.
func OpenGroup(j *journal.Journal, members []Member, o GroupOptions) (*Group, error) {
	o.setDefaults(j.Stats().MaxBytes)
	g := &Group{
		j: j, log: o.Logger, o: o, opened: time.Now(),
		kick: bell.New(), arrival: bell.New(), syncNow: bell.New(), stop: make(chan struct{}),
		changed: make(chan struct{}), readOnly: asReadOnly(o.ReadOnly), room: roomFor(&o, j.Stats()),
	}
	g.chunks.keep = int(o.MemoryLimit / 2 / largeChunk)
	g.lineup.Store(&lineup{})
	for _, m := range members {
		if err := g.Add(m); err != nil {
			for _, m := range members {
				_ = m.Backing.Close() // nothing was written to it
			}
			return nil, err
		}
	}
	if err := g.replay(); err != nil {
		g.closeBackings()
		return nil, err
	}
	g.space.allowed = true
	g.ends.Add(2)
	go g.applier()
	go g.syncer()
	return g, nil
}

func checkMember(m Member, known []*Volume) error {
	fail := func(err error, hint string) error {
		return &redoubt.Error{Op: "open group", Object: m.Disk.Name, Hint: hint, Err: err}
	}
	if err := redoubt.ValidName("disk", m.Disk.Name); err != nil {
		return err
	}
	switch size := m.Backing.Size(); {
	case m.Disk.ID == 0 || slices.ContainsFunc(known, func(v *Volume) bool { return v.disk.info.ID == m.Disk.ID }):
		return fail(fmt.Errorf("the internal disk number %d is invalid: it must be unique and not 0: %w", m.Disk.ID, redoubt.ErrInvalid), "")
	case size != m.Disk.Size || size%redoubt.SectorSize != 0 || size > redoubt.MaxDiskSize:
		return fail(fmt.Errorf("the image has %d bytes, but the protected disk has %d bytes: %w", size, m.Disk.Size, redoubt.ErrState),
			"a protected disk must not be resized outside Redoubt")
	}
	for _, v := range known {
		if v.disk.info.Name == m.Disk.Name {
			return fail(fmt.Errorf("the disk name is used twice: %w", redoubt.ErrInvalid), "")
		}
	}
	return nil
}

// Volume returns the disk with that name.
func (g *Group) Volume(name string) (*Volume, bool) {
	for _, v := range g.present() {
		if v.disk.info.Name == name {
			return v, true
		}
	}
	return nil, false
}

// Volumes returns all disks, in the order in which they were given.
func (g *Group) Volumes() []*Volume { return g.present() }

// Journal returns the group's journal.
func (g *Group) Journal() *journal.Journal { return g.j }

// SetReadOnly makes clients' writes fail with err from now on, or lets them
// pass again if err is nil. When it returns, no write of a client is on its way
// into the journal, and none that failed will get there.
func (g *Group) SetReadOnly(err error) {
	g.mu.Lock()
	g.readOnly = asReadOnly(err)
	g.wake()
	g.mu.Unlock()
}

// asReadOnly lets callers test for redoubt.ErrReadOnly whatever the reason is.
func asReadOnly(err error) error {
	if err == nil || errors.Is(err, redoubt.ErrReadOnly) {
		return err
	}
	return fmt.Errorf("%w: %w", redoubt.ErrReadOnly, err)
}

// ReadOnly returns what clients' writes fail with, or nil.
func (g *Group) ReadOnly() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.readOnly
}

// Err returns the latched failure, or nil. After a failure of a backing or of
// the journal no write and no flush succeeds until the group is opened again.
func (g *Group) Err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failed
}

// wake lets everybody who waits look again. The caller holds g.mu.
func (g *Group) wake() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// fail latches the first failure. The caller does not hold g.mu.
func (g *Group) fail(op string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failed != nil {
		return
	}
	hint := "repair the disk or the file system, then restart redoubtd: the journal has every acknowledged write"
	if errors.Is(err, redoubt.ErrCorrupt) { // perhaps it has not
		hint = cmp.Or(redoubt.Hint(err), hint)
	}
	g.failed = &redoubt.Error{Op: op, Err: fmt.Errorf("%w: %w", redoubt.ErrFailed, err), Hint: hint}
	g.log.Error("the group has failed; all writes fail until it is reopened", "op", op, "err", err)
	g.wake()
}

// ReadCurrent fills p with the newest content of disk d at off.
func (g *Group) ReadCurrent(d redoubt.DiskID, p []byte, off uint64) error {
	dk, err := g.disk("read disk", d, redoubt.Extent{Off: off, Len: uint64(len(p))})
	if err != nil {
		return err
	}
	return dk.read(p, off)
}

// NextData returns the next range of disk d, at or after from, that may hold
// anything but zeros, or false if there is none.
func (g *Group) NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool) {
	dk := g.byID(d)
	if dk == nil || dk.gone.Load() {
		return redoubt.Extent{}, false
	}
	return dk.nextData(from)
}

func (g *Group) disk(op string, id redoubt.DiskID, e redoubt.Extent) (*disk, error) {
	d := g.byID(id)
	if d == nil || d.gone.Load() {
		return nil, &redoubt.Error{Op: op, Object: id.String(), Err: redoubt.ErrNotFound}
	}
	if !e.Within(d.size.Load()) {
		return nil, &redoubt.Error{Op: op, Object: d.info.Name + " " + e.String(), Err: redoubt.ErrOutOfRange}
	}
	return d, nil
}

// Close refuses new writes, applies what is left unless the group has failed,
// and closes the backings. Servers that export its volumes are closed first.
// The journal stays open; whatever was not applied is replayed at the next open.
// If a file system is still full, the group ends as a failed one: see Err.
func (g *Group) Close() error {
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		g.ends.Wait()
		return nil
	}
	g.closed = true
	g.wake()
	failed := g.failed
	g.mu.Unlock()
	var err error
	if failed == nil {
		err = g.Drain(context.Background())
	}
	if vfs.CanRetry(err) {
		g.fail("close disks", err)
		err = nil
	}
	close(g.stop)
	g.ends.Wait()
	return errors.Join(err, g.closeBackings())
}

func (g *Group) closeBackings() error {
	var errs []error
	for _, v := range g.present() {
		errs = append(errs, v.disk.backing.Close())
	}
	return errors.Join(errs...)
}
