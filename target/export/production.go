package export

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// The cursors of a production instance's journal.
const (
	storeCursor   = "store"   // into the group's own history
	reverseCursor = "reverse" // to the old primary
)

// senderRetry is the pause after a sender gave up for a reason of its own.
const senderRetry = 2 * time.Second

// production is the instance that is a group's production at the secondary,
// with the senders that read its journal.
type production struct {
	*Instance
	node    *node
	lineage redoubt.Lineage
	log     *slog.Logger
	store   *journal.Cursor
	deltas  *ship.SharedDeltas // from the sender to the store, for reverse replication
	memory  func() int64       // its share of Options.Memory

	neighbours func() int // the number of productions on this node, with this one

	damaged atomic.Pointer[error] // how production differs from its stored history, if it does
	suspect atomic.Bool           // its files may be damaged, and no verification has finished since

	allowUnreadable atomic.Bool // an operator has overridden checkRollback
	proofAwaited    atomic.Bool // an operator has asked for reverse replication or a failback

	ctx context.Context // ends with stop
	end context.CancelFunc
	wg  sync.WaitGroup

	sender  atomic.Pointer[ship.Sender] // to the store; nil at first
	reverse atomic.Pointer[reverse]     // nil unless reverse replication is on
	frozen  atomic.Pointer[time.Time]   // when a failback froze the disks last
	thaw    atomic.Pointer[func()]      // ends flushClients

	starting waitlock.Mutex // held while reverse is changed
	growing  waitlock.Mutex
}

// ship sends the instance's writes to the group's owner until the end.
func (p *production) ship() {
	for p.ctx.Err() == nil {
		s := ship.NewSender(ship.SenderOptions{
			Journal: p.journal, Cursor: storeCursor, Current: p.disks, Recent: p.disks, SkipCopies: true, Offer: p.deltas,
			Hello: func() ship.Hello { return p.hello(false) }, Memory: p.senderMemory,
			Codec: ship.CodecS2, // within a site, a slow stream means busy nodes, and zstd would add to their work
			Dial:  p.node.o.DialTarget, Addrs: p.targets, Logger: p.log, Now: p.node.o.Now,
		})
		p.sender.Store(s)
		err := s.Run(p.ctx)
		if p.ctx.Err() != nil {
			return
		}
		if _, ok := errors.AsType[*ship.FencedError](err); ok {
			p.disks.SetReadOnly(redoubt.ErrFenced)
		}
		p.log.Log(p.ctx, p.senderLogLevel(err), "storing the writes of the failed-over (production) disks as recovery points has stopped; retrying", "err", err, "hint", redoubt.Hint(err))
		_ = uptime.Sleep(p.ctx, senderRetry)
	}
}

// senderLogLevel returns the level for the error that has stopped a sender. A failback fences the senders
// shortly before it closes the disks.
func (p *production) senderLogLevel(err error) slog.Level {
	if errors.Is(err, redoubt.ErrFenced) && p.node.o.Node.Catalog().HandedOver(p.Group, p.Epoch) {
		return slog.LevelInfo
	}
	return slog.LevelError
}

// targets returns the addresses to try: the owner first.
func (p *production) targets() []string {
	c := p.node.o.Node.Catalog()
	g, _ := c.Group(p.Group)
	var addrs []string
	for _, n := range c.Nodes() {
		if n.ID == g.Owner {
			addrs = append([]string{n.Addr}, addrs...)
		} else {
			addrs = append(addrs, n.Addr)
		}
	}
	return addrs
}

func (p *production) hello(reverse bool) ship.Hello {
	head := p.journal.Head()
	return ship.Hello{
		Group: p.Group, UUID: p.UUID, Source: string(p.node.o.ID), Epoch: p.Epoch, Lineage: p.lineage,
		Head: head.LSN, HeadTime: p.journal.HeadTime(), Tail: p.journal.Tail(), Disks: p.CurrentDisks(), Reverse: reverse,
	}
}

// storeStatus returns the status of the stream into the history.
func (p *production) storeStatus() ship.SenderStatus {
	if s := p.sender.Load(); s != nil {
		return s.Status()
	}
	return ship.SenderStatus{}
}

// stopReverse ends the reverse replication, if there is one.
func (p *production) stopReverse() {
	p.starting.Lock()
	r := p.reverse.Swap(nil)
	p.starting.Unlock()
	if r != nil {
		r.end()
		r.wg.Wait()
	}
}

// close ends the senders, and then closes the disks.
func (p *production) close() error {
	p.thawClients()
	p.end()
	p.wg.Wait()
	p.stopReverse()
	return p.Instance.close()
}

// mostMemory is the most bytes that one production uses for its writes, and for its reads.
const mostMemory = 256 << 20

func (p *production) senderMemory() int { return int(p.memory() / 4) }

// maintain follows the production's share of the memory and the space, completes the growth of disks, and keeps
// the host from filling the journal.
func (p *production) maintain() {
	var limit int64
	wasSuspect := false
	for range uptime.NowAndAligned(p.ctx, renewEvery) {
		if half := min(p.memory()/2, mostMemory); half != limit {
			limit = half
			p.disks.SetLimits(limit, fullWait)
			p.server.SetReadMemory(limit)
		}
		if n := p.journalLimit(); n != p.journal.Stats().MaxBytes {
			p.journal.SetMaxBytes(n)
		}
		err := p.followSizes()
		if suspect := p.isSuspect(); suspect || wasSuspect {
			wasSuspect, err = suspect, errors.Join(err, p.saveSuspect(suspect))
		}
		if p.hostFillsJournal() && p.disks.ReadOnly() == nil {
			p.log.Warn("the host is too far behind, so the journal of the production disks no longer keeps writes for it; it will catch up from the history")
			err = errors.Join(err, p.restartReverse(p.store.Acked()))
		}
		if err != nil && p.ctx.Err() == nil {
			p.node.complaints.Warn(p.log, p.node.o.Now(), "maintain "+string(p.Group), "cannot update the production disks; retrying", "err", err, "hint", redoubt.Hint(err))
		}
	}
}

func (p *production) isSuspect() bool { return p.damaged.Load() != nil || p.suspect.Load() }

// saveSuspect updates Spec.Suspect, so that a later production does not trust the files after a crash.
func (p *production) saveSuspect(suspect bool) error {
	p.growing.Lock()
	defer p.growing.Unlock()
	s, err := readSpec(p.dir)
	if err != nil || s.Suspect == suspect {
		return err
	}
	s.Suspect = suspect
	return writeSpec(p.dir, s)
}

// hostFillsJournal reports whether the journal is nearly full, largely of writes that the history has
// and the host lacks.
func (p *production) hostFillsJournal() bool {
	acked, ok := p.journal.Cursors()[reverseCursor]
	return ok && p.journal.Stats().UsedBytes > p.journalMax/4*3 && p.journal.Held(acked, p.store.Acked()) > p.journalMax/8*3
}
