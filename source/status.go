package source

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/meter"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// Status is a snapshot of a group at its source.
type Status struct {
	ID      redoubt.GroupID
	UUID    string
	Role    Role
	Whole   bool // the disks are one point in history
	Disks   []redoubt.Disk
	Gone    []redoubt.Disk   // those that were removed
	Joining []redoubt.DiskID // those of Disks that are being added: points do not have them yet
	// JoinDone and JoinTotal are bytes of the first of Joining.
	JoinDone, JoinTotal uint64
	Paths               map[string]string // disk name to image path
	Socket              string
	Remote              Remote
	Head                redoubt.Position
	HeadAt              time.Time
	Durable             redoubt.LSN
	Applied             redoubt.LSN
	Tail                redoubt.LSN
	Journal             journal.Stats
	Figures             journal.Figures
	Images              blockdev.Stats
	Clients             map[string]int // disk name to NBD connections
	Acked               redoubt.LSN    // everything up to it is safe at the secondary
	AckedAt             time.Time      // time of the oldest write that is not; zero if there is none

	CopyDone, CopyTotal uint64
	CopyComplete        bool
	CopyDiffering       uint64      // bytes that differed, if Comparing
	Comparing           bool        // the copy is a resynchronisation by hashes
	Lost                string      // why the secondary takes nothing from here; empty: it does
	CopyAgain           bool        // the copy follows older points: the group was protected again
	Baseline            redoubt.LSN // last record of the copy; 0 until it is complete

	Delays  ship.Delays // why less is shipped than could be
	Seeding bool        // the secondary imports a seed, and takes nothing from here meanwhile

	Hold ship.Hold // why the writes are kept here; its State is "" if they are shipped
	Ask  *ship.Ask // what was asked for here and the secondary has not heard yet
	// Lasts is how long the journal has room while nothing of it goes, at the
	// rate of writes of the last minutes; 0: nothing is written.
	Lasts time.Duration

	Sender     *ship.SenderStatus // nil unless shipping
	Welcome    *ship.Welcome      // what the secondary said last; nil before the first contact
	ReverseOn  bool               // a master target writes to the disks
	ContactAt  time.Time          // when the secondary answered last, other than on a stream
	HasReceipt bool
	Stopped    *Stopped // nil unless a planned failover has stopped the clients
	Bookmarks  Bookmarks
	LeaseOver  bool  // the disks take no writes for want of contact
	Refused    error // why the secondary takes nothing from here; nil: it does, or it has not answered
	Err        error // latched failure

	Track    bool          // a full journal gives up records
	FullWait time.Duration // how long a write waits for room, if not
	Gap      journal.Gap   // what was given up and is not caught up; see GapOn
	GapOn    bool

	Capture  *CaptureStatus // nil unless the machine keeps its own disks
	Relaying *Relaying      // nil unless the host names relays, or one still holds writes of it
}

// Remote is where NBD clients reach a group over TCP.
type Remote struct {
	Addr net.Addr // that is listened on; nil if there is none
	TLS  bool     // demanded, with a client certificate
}

// Status returns a snapshot of the group.
func (g *Group) Status() Status {
	s := Status{
		ID: g.cfg.Name, UUID: g.authority.uuid(), Disks: g.authority.identity().Disks, Gone: g.authority.identity().Gone, Socket: g.exports.socket, Remote: g.exports.remote(), Paths: map[string]string{},
		Head: g.journal.Head(), HeadAt: time.Unix(0, g.journal.HeadTime()), Durable: g.journal.Durable(),
		Applied: g.journal.Applied(), Tail: g.journal.Tail(), Journal: g.journal.Stats(), Figures: g.journal.Figures(), Images: g.disks.Stats(), Clients: map[string]int{},
		Err: g.journal.Err(),
	}
	for _, d := range g.settings().Disks {
		s.Paths[d.Name], s.Clients[d.Name] = d.Path, g.exports.server.Clients(d.Name)
	}
	s.CopyDone, s.CopyTotal, s.CopyComplete = g.copy.Progress()
	s.Joining = g.authority.identity().Joining
	s.JoinDone, s.JoinTotal, _ = g.roster.adds.Progress()
	copied := g.copy.snapshot()
	s.CopyDiffering, s.Comparing, s.Baseline, s.CopyAgain = copied.Copied, copied.Resync != nil, copied.Baseline, copied.Zeros
	if c := g.secondary(); c != nil {
		s.Acked = c.Acked()
		if ws, err := c.Read(s.Acked+1, 1); s.Acked < s.Head.LSN && err == nil && len(ws) > 0 {
			s.AckedAt = ws[0].When()
		}
	}
	s.FullWait = g.settings().FullWait
	if s.Gap, s.GapOn = g.custody.Gap(); s.GapOn {
		s.AckedAt = time.Unix(0, s.Gap.Since)
	}
	g.kind.describe(&s)
	switch {
	case s.Err != nil:
	case g.disks.Err() != nil:
		s.Err = g.disks.Err()
	case g.disks.NoSpace() != nil:
		s.Err = g.disks.NoSpace()
	case s.Journal.NoSpace != nil:
		hint := "writes to the disks wait for journal space and then fail. Free up space on the journal's file system: no data is lost, and writes then resume automatically"
		if g.settings().Track {
			hint = "free up space on the journal's file system, or lower journal.max to fit. Until then, unreplicated writes are dropped from the journal and their blocks are sent later; if there is no space to record those blocks, new writes wait for replication and may fail"
		}
		s.Err = &redoubt.Error{Op: "grow the journal of group", Object: string(s.ID), Err: s.Journal.NoSpace, Hint: hint}
	}
	s.Stopped = g.stopper.status()
	s.Bookmarks = g.bookmarks.counted()
	if sender := g.contact.sending(); sender != nil {
		st := sender.Status()
		s.Sender = &st
		if !st.Connected && ship.IsRefusal(st.LastError) {
			s.Refused = st.LastError
		}
	}
	g.addRelaying(&s)
	now, last := g.authority.snapshot(), g.contact.heard()
	s.Role, s.Whole = now.role, now.role.Whole(s.Head.LSN)
	s.Hold, s.Ask = now.hold.Hold, now.hold.Ask
	s.LeaseOver = now.expired && now.role.Mode == ModeWriter
	// A writer without a sender only asks. Its secondary need not know a group that is held here.
	if asks := s.Sender == nil && !errors.Is(last.unknown, redoubt.ErrNotFound); asks || now.role.Mode != ModeWriter {
		s.Refused = last.unknown
	}
	if last.welcome != nil {
		w := *last.welcome
		s.Welcome = &w
	}
	s.ContactAt, s.Lost = last.at, last.lost
	if s.Delays = g.delays(); last.welcome != nil && last.welcome.Seeding {
		s.Seeding, s.Lost = true, ""
	}
	s.ReverseOn, s.HasReceipt = g.reverse.Load() != nil, g.receipts.last.Load() != nil
	return s
}

// JournalCannotGrow returns the journal's directory, and reports whether the journal is below its
// maximum size but has no space for another file. Status.Err reports that only once a file is needed.
func (g *Group) JournalCannotGrow() (dir string, full bool) {
	dir, st := g.journalDir(), g.journal.Stats()
	if int64(st.Files+1)*st.SegmentSize > st.MaxBytes {
		return dir, false
	}
	free, size, err := vfs.Space(dir)
	return dir, err == nil && size > 0 && free < uint64(st.SegmentSize)
}

const (
	// outlookEvery is how often the rate of writes is looked at.
	outlookEvery = 2 * time.Second
	// outlookHalf is the age at which a rate counts half.
	outlookHalf = time.Minute
)

// outlook estimates how long the journal lasts while nothing of it goes.
type outlook struct {
	*core
	mu      sync.Mutex
	written meter.Window // bytes journaled by clients
	rate    float64      // bytes a second
}

// note takes the bytes that were journaled until now.
func (o *outlook) note(now time.Time, bytes uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.written.Add(now, int64(bytes))
	rate, dt := o.written.Rate()
	if dt == 0 || rate < 0 {
		return
	}
	w := dt.Seconds() / (dt.Seconds() + outlookHalf.Seconds())
	if o.rate == 0 {
		w = 1
	}
	o.rate += w * (rate - o.rate)
}

// lasts returns how long free bytes last at the present rate; ok is false if
// nothing is written.
func (o *outlook) lasts(free int64) (d time.Duration, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	const most = 10 * 365 * 24 * time.Hour
	if o.rate < 1 {
		return 0, false
	}
	s := float64(max(0, free)) / o.rate
	if s > most.Seconds() {
		return 0, false
	}
	return time.Duration(s * float64(time.Second)), true
}

// watch keeps the outlook until ctx is done.
func (o *outlook) watch(ctx context.Context) {
	for ctx.Err() == nil {
		appended := o.journal.NextAppend()
		var bytes uint64
		for _, d := range o.disks.Stats().Disks {
			bytes += d.WriteBytes
		}
		o.note(o.host.Now(), bytes)
		if _, writing := o.lasts(0); !writing {
			select {
			case <-appended:
			case <-ctx.Done():
			}
			o.note(o.host.Now(), bytes) // the next rate must not include the idle time
		}
		_ = uptime.Sleep(ctx, uptime.UntilTick(outlookEvery))
	}
}
