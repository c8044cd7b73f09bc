package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
)

// Hello implements ship.Sink for reverse replication: a master target whose epoch is
// later than this side's asks to write to the group's disks.
func (h *Host) Hello(ctx context.Context, peer pki.Identity, hello ship.Hello) (ship.Welcome, ship.Stream, error) {
	deny := func(err error, hint string) (ship.Welcome, ship.Stream, error) {
		return ship.Welcome{}, nil, &redoubt.Error{Op: "start reverse replication of group", Object: string(hello.Group), Err: err, Hint: hint}
	}
	if !hello.Reverse || peer.Role != pki.RoleTarget {
		return deny(redoubt.ErrDenied, "a protected host accepts only reverse replication, and only from a node of the secondary site")
	}
	g, err := h.Group(hello.Group)
	if err != nil {
		return ship.Welcome{}, nil, err
	}
	if hello.UUID != g.authority.uuid() {
		return deny(redoubt.ErrInvalid, "the group on this host has the same name but a different UUID; nothing was changed")
	}
	if err := hello.Lineage.Validate(); err != nil {
		return ship.Welcome{}, nil, err
	}
	if hello.Lineage.Current() != hello.Epoch || hello.FirstEpoch > hello.Epoch {
		return deny(redoubt.ErrInvalid, "the reverse replication request is inconsistent: it gives two different numbers for the current epoch")
	}
	role := g.authority.Role()
	if hello.Epoch < role.Epoch || hello.Epoch == role.Epoch && role.Mode == ModeWriter {
		return ship.Welcome{Fenced: true, Epoch: role.Epoch, Lineage: role.Lineage, Reason: "the protected host is in a newer epoch"}, nil, nil
	}
	if hello.Probe {
		g.follower().askSoon() // a failback waits for this side to take over
		head := g.journal.Head()
		return ship.Welcome{Epoch: role.Epoch, Lineage: role.Lineage, Committed: head, State: string(role.Mode), Last: ship.JournalFingerprint(g.journal, head.LSN), Fingerprints: true}, nil, nil
	}
	if err := g.contact.confirmed(ctx, peer, hello.Epoch); err != nil {
		return ship.Welcome{}, nil, err
	}
	if role.Mode == ModeWriter {
		if err := g.fenced().enter(ship.Welcome{Epoch: hello.Epoch, Lineage: hello.Lineage, Writer: states.NodeWriter(peer.Name), Reason: "reverse replication"}); err != nil {
			return ship.Welcome{}, nil, err
		}
	}
	return g.replica().open(peer, hello)
}

// replica is the mode in which a master target writes to the disks: reverse replication.
type replica struct{ *Group }

func (g *Group) replica() replica { return replica{g} }

// open begins a reverse stream: it goes on where an earlier one of the
// same epoch stopped, or asks for a resynchronisation.
func (m replica) open(peer pki.Identity, hello ship.Hello) (_ ship.Welcome, _ ship.Stream, err error) {
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	if err := m.mayFollow(); err != nil {
		return ship.Welcome{}, nil, err
	}
	role := m.authority.Role()
	if role.Mode == ModeWriter || hello.Epoch < role.Epoch { // Hello looked before the secondary was asked, which takes time
		return ship.Welcome{}, nil, &redoubt.Error{Op: "start reverse replication of group", Object: string(m.cfg.Name), Err: redoubt.ErrState, Hint: fmt.Sprintf("the group's state on the protected host changed while reverse replication was starting (the host's role is now %s, in epoch %d); try again", role.Mode, role.Epoch)}
	}
	defer func() { m.roster.noteBlocked(err) }()
	if err := m.matchForReverse(hello.Disks); err != nil {
		return ship.Welcome{}, nil, err
	}
	if !m.journalsEveryWrite && !role.Unrelated && m.journalIncomplete(role) { // only a comparison finds what the machine wrote last
		m.receipts.ensure()
		role.Unrelated = true
		if err := m.authority.amend(role); err != nil {
			return ship.Welcome{}, nil, err
		}
	}
	here := side{role: role, head: m.journal.Head(), trimmed: m.journal.Tail() - 1, foreign: len(m.authority.identity().foreign()) > 0}
	if cur := m.secondary(); cur != nil { // what the journal has trimmed the secondary knows, as far as it got it
		here.trimmed = min(here.trimmed, cur.Acked())
	}
	if !role.Unrelated && (here.diverged(hello) || m.tailDamaged(role, hello.Lineage)) {
		m.log.Warn("cannot confirm that the writes on this host match the production disks; comparing the disks", "head", here.head.String(), "differs_at", hello.DiffersAt)
		here.role.Unrelated = true
		if err := errors.Join(m.receipts.distrust(), m.authority.amend(here.role)); err != nil {
			return ship.Welcome{}, nil, err
		}
	}
	here.inDoubt = role.Mode == ModeFenced && m.disksInDoubt()
	here.incomplete = m.journalIncomplete(role)
	start := here.meets(hello)
	if start.resync && role.Mode == ModeFenced && m.unconfirmed(start.fork) {
		start.unknown = true
	}
	if start.follows {
		if err := m.follow(hello); err != nil {
			return ship.Welcome{}, nil, err
		}
		here.head = m.journal.Head()
	}
	r := &reverse{group: m.Group, start: start, epoch: hello.Epoch, first: hello.FirstEpoch, lineage: hello.Lineage, disks: hello.Disks, acks: make(chan reverseAck, 64), broken: make(chan error)}
	m.swap(r)
	go r.acknowledge()
	// The stream is the sender's epoch; Committed says where this side is.
	return ship.Welcome{
		Epoch: hello.Epoch, Lineage: hello.Lineage, Committed: here.head, State: string(role.Mode), Writer: states.NodeWriter(peer.Name), Journal: m.journal.ID(),
		Resync: start.resync, Unknown: start.unknown, DirtyAfter: start.dirtyAfter, Last: m.lastShared(start, here),
	}, r, nil
}

// tailDamaged reports whether a record of the lost writes is corrupt, while the images can take its place.
func (m replica) tailDamaged(role Role, l redoubt.Lineage) bool {
	if role.Mode != ModeFenced || role.Replaced {
		return false
	}
	fork, _ := l.PartsFrom(role.Epoch)
	err := m.despiteTrims(func() error {
		return m.journal.Replay(max(fork+1, m.journal.Tail()), func(*redoubt.Write) error { return nil })
	})
	if !errors.Is(err, redoubt.ErrCorrupt) {
		return false
	}
	m.log.Error("the journal is damaged, so the lost writes are read from the images; check the journal's disk for errors", "err", err)
	return true
}

// lastShared returns the fingerprint of the last record that this side supposes the stream's
// history to have too. The sender checks it.
func (m replica) lastShared(start reverseStart, here side) ship.Fingerprint {
	if start.resync && start.unknown {
		return ship.Fingerprint{} // the comparison relies on no record
	}
	f := ship.JournalFingerprint(m.journal, min(start.fork, here.head.LSN))
	if own, _ := here.role.Lineage.Find(here.role.Epoch); f.LSN <= own.At || here.role.Mode == ModeReplica && start.resync {
		f.Time = 0 // the sender did not write it, and this side may not have: its time may have been corrected for one of them only
	}
	return f
}

// side is what this side has when a reverse stream begins.
type side struct {
	role    Role
	head    redoubt.Position // of the journal, whose epoch is behind the role's if an earlier Begin was cut short
	trimmed redoubt.LSN      // up to it the journal need not say what was written
	foreign bool             // disks are here for reverse replication alone
	inDoubt bool             // another program may have written to the disks

	incomplete bool // see journalIncomplete
}

// reverseStart is how a reverse stream begins. The zero value: where the last one ended.
type reverseStart struct {
	follows    bool        // the disks are equal: it goes on from their last write
	resync     bool        // what differs is copied first
	unknown    bool        // what the disks hold is not known: all of it is compared
	mixture    bool        // the disks hold an unfinished copy; there is no tail to be saved
	fork       redoubt.LSN // last LSN that both sides share
	dirtyAfter redoubt.LSN // what this side wrote above it must be overwritten
}

// meets compares this side with the stream that wants to write to it.
func (s side) meets(hello ship.Hello) (v reverseStart) {
	mine, r := s.head.Epoch, s.role
	v.fork, _ = hello.Lineage.PartsFrom(mine)
	_, leads := hello.Lineage.ForkFrom(mine)
	v.unknown = r.Replaced || r.partialReplica(s.head.LSN) && mine == r.Epoch
	v.mixture = v.unknown && r.Mode == ModeReplica
	overtaken := r.Mode == ModeReplica && r.Epoch < hello.Epoch && !r.knowsFailover(hello.FirstEpoch) // its writer is lost: equal LSNs prove nothing
	resumes := r.Mode == ModeReplica && r.Epoch == hello.Epoch && mine == hello.Epoch
	known := !s.foreign && !s.inDoubt
	switch {
	case r.Unrelated:
		return reverseStart{resync: true, unknown: true, mixture: r.partialReplica(s.head.LSN), dirtyAfter: s.head.LSN}
	case resumes && !r.Replaced && hello.Tail <= s.head.LSN+1:
	case v.mixture, s.incomplete, !leads: // or a point of before this side's epoch was failed over to
		v.resync, v.unknown, v.dirtyAfter = true, true, s.head.LSN
	case known && !overtaken && s.equal(hello):
		v.follows = true
	default:
		v.resync, v.dirtyAfter = true, max(min(v.fork, s.head.LSN), s.trimmed)
	}
	return v
}

// diverged reports whether this side's records cannot be shown to belong to the stream's history,
// whatever their epoch and LSNs say. See ship/chain.go.
func (s side) diverged(hello ship.Hello) bool {
	if hello.DiffersAt != 0 || s.role.lostOwnWrites(s.head, hello.Lineage) {
		return true
	}
	if s.role.Mode != ModeReplica || s.head.Epoch != hello.Epoch {
		return false
	}
	own, _ := s.role.Lineage.Find(hello.Epoch)
	theirs, _ := hello.Lineage.Find(hello.Epoch)
	return own != theirs || hello.Tail > s.head.LSN+1 && !hello.ChecksStored // the sender has trimmed the record that it would check
}

// lostOwnWrites reports whether a former writer's journal ends before the point of the failover. Only
// durable records are replicated, so the host was restored, and may have used LSNs again.
func (r Role) lostOwnWrites(head redoubt.Position, l redoubt.Lineage) bool {
	fork, _ := l.PartsFrom(head.Epoch)
	return r.Mode == ModeFenced && head.Epoch < l.Current() && head.LSN < fork
}

// equal reports whether this side's last write is what the stream's epoch began
// with, and whether the stream can go on from there: after a planned failover it
// is, and nothing has to be copied. hello.Tail is the first record that the other
// side still has.
func (s side) equal(hello ship.Hello) bool {
	return beginsAt(hello.Lineage, hello.Epoch, s.head) && hello.Tail <= s.head.LSN+1 && s.role.Whole(s.head.LSN)
}

// beginsAt reports whether epoch e of l begins after the write at p.
func beginsAt(l redoubt.Lineage, e redoubt.Epoch, p redoubt.Position) bool {
	f, ok := l.Find(e)
	return ok && f.Parent == p.Epoch && f.At == p.LSN
}

// follow makes this side, which is equal, a replica of the stream's epoch. The
// role goes first: a crash in between finds the two sides equal again. The
// caller holds step.
func (m replica) follow(hello ship.Hello) error {
	head := m.journal.Head().LSN
	m.receipts.overtaken(hello.Lineage, hello.FirstEpoch)
	if err := m.flush(head); err != nil {
		return err
	}
	role, err := m.authority.Role().after(evFollows, cause{epoch: hello.Epoch, lineage: hello.Lineage, head: head})
	if err != nil {
		return err
	}
	if err := m.authority.setRole(role); err != nil {
		return err
	}
	crashpoint.Here("source.reverse.role")
	if err := m.journal.SetEpoch(hello.Epoch); err != nil {
		return err
	}
	m.exports.reopen()
	return m.secondary().Ack(head) // the secondary was promoted there: it has everything
}

// mayFollow refuses reverse replication while this side is to begin a new history.
func (m replica) mayFollow() error {
	in, ok, err := loadState[newHistory](m.core, historyKey)
	if err == nil && ok {
		err = &redoubt.Error{Op: "start reverse replication of group", Object: string(m.cfg.Name), Err: redoubt.ErrState, Hint: "the protected host is about to become the group's writer in epoch " + in.Epoch.String() + "; try again"}
	}
	return err
}

// swap ends the stream that is open and puts r, which may be nil, in its
// place. The caller holds step.
func (m replica) swap(r *reverse) {
	if old := m.reverse.Swap(r); old != nil {
		old.end()
	}
}
