package source

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
)

// Group is one protection group at its source: its disks over one journal,
// their NBD exports, and what moves their writes to the secondary. It composes
// its parts and runs the modes; api.go has what the daemon asks of it.
type Group struct {
	*core
	authority *authority // what this host is in the group, and may do now
	contact   *contact   // what the secondary hears and says
	exports   *exports   // to NBD clients

	// Tasks in any mode.
	receipts  *receipts
	branches  *branches
	bookmarks *bookmarks
	joint     *jointMarks
	verify    *verifier
	tuner     *tuner

	interference *interference

	// Tasks of a writer.
	copy    *copier
	leaves  *leaves
	roster  *roster
	growth  *growth
	lease   *lease
	stopper *stopper

	// Of a fenced source and a replica.
	nudge    bell.Bell               // rung to make it ask who the writer is at once
	reverse  atomic.Pointer[reverse] // the reverse stream that is open, if any
	stranded atomic.Pointer[error]   // why it is not the writer that the catalog names; nil otherwise
	running  context.Context         // ends with run: for what outlasts a stream's connection
	end      context.CancelFunc
}

// newGroup gives each part what it needs. Nothing is opened.
func newGroup(host *Config, cfg GroupConfig) *Group {
	c := &core{cfg: cfg, host: host, startID: rand.Uint32() | 1, journalFull: bell.New(), log: host.Logger.With("group", string(cfg.Name))}
	c.enforce(cfg)
	g := &Group{core: c, authority: newAuthority(c), nudge: bell.New()}
	g.running, g.end = context.WithCancel(context.Background())
	a := g.authority
	g.receipts = &receipts{core: c, authority: a}
	g.exports = &exports{core: c, authority: a}
	g.contact = newContact(a, g.receipts)
	g.branches = &branches{core: c, authority: a, contact: g.contact}
	g.leaves = &leaves{core: c, authority: a}
	g.copy = newCopier(a, g.contact, g.leaves)
	g.bookmarks = &bookmarks{core: c, authority: a, contact: g.contact, exports: g.exports, copy: g.copy}
	g.joint = &jointMarks{core: c, bookmarks: g.bookmarks}
	g.verify = newVerifier(g)
	g.growth = &growth{core: c, authority: a, verify: g.verify, senderTurn: make(chan struct{}, 1)}
	g.interference = &interference{core: c, authority: a, exports: g.exports, verify: g.verify, images: map[redoubt.DiskID]*watchedImage{}}
	g.roster = &roster{core: c, authority: a, contact: g.contact, exports: g.exports, leaves: g.leaves, verify: g.verify, copy: g.copy, adds: newJoiner(a, g.contact)}
	g.lease = &lease{core: c, authority: a, contact: g.contact, handleNewerEpoch: g.handleNewerEpoch}
	g.stopper = &stopper{core: c, authority: a, contact: g.contact, bookmarks: g.bookmarks, news: bell.New()}
	g.tuner = &tuner{Group: g, postponed: bell.New()}
	c.kind, c.traits = chooseKind(g)
	return g
}

// run moves the group between its modes until ctx is done: each mode runs
// until the role changes, and the next one begins.
func (g *Group) run(ctx context.Context) {
	context.AfterFunc(ctx, g.end)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { g.interference.run(ctx) })
	wg.Go(func() { g.kind.watch(ctx) })
	wg.Go(func() { g.tuner.retry(ctx) })
	wg.Go(func() { g.tenant().Run(ctx) })
	for ctx.Err() == nil {
		if err := g.writer().beginDecided(); err != nil {
			g.complain("cannot restart the group's protection in a new epoch; will retry", "err", err, "hint", redoubt.Hint(err))
			_ = uptime.Sleep(ctx, retryAfter)
			continue
		}
		role, changed := g.authority.currentRole()
		g.tenant().Changed()
		mctx, cancel := context.WithCancel(ctx)
		var mode sync.WaitGroup
		mode.Go(func() {
			select {
			case <-changed:
				cancel()
				// The old mode can take minutes to end if a hypervisor hangs, and a fenced
				// VM must not be able to start in that time.
				g.tenant().Changed()
			case <-mctx.Done():
			}
		})
		mode.Go(func() { g.verify.run(mctx) })
		if role.Mode == ModeWriter {
			g.writer().run(mctx)
		} else {
			g.follower().run(mctx)
		}
		cancel()
		mode.Wait()
	}
}

func (g *Group) close() error {
	err := g.bookmarks.close() // first: thawing may need the disks
	if g.exports.server != nil {
		err = errors.Join(err, g.exports.server.Close())
	}
	if l := g.exports.local; l != nil {
		l.Close() // the server does not know the listener until its goroutine has started
	}
	if g.disks != nil {
		closed := g.disks.Close()
		if closed == nil && g.disks.Err() == nil && g.journal.Err() == nil {
			closed = g.interference.close()
		}
		err = errors.Join(err, closed)
	}
	err = errors.Join(err, g.kind.closeStorage())
	if g.journal != nil {
		g.verify.close()
		err = errors.Join(err, g.journal.Close())
		g.dropped.Close()
	}
	return err
}

// handleNewerEpoch acts on a Welcome that names a later epoch: it takes over if the
// catalog made this source the writer again, and fences itself otherwise. It
// reports whether the role changed. A resynchronisation is left to the sender,
// which hears of it too: all others that ask run beside the copies.
func (g *Group) handleNewerEpoch(w ship.Welcome) bool {
	g.contact.keepWelcome(w)
	if g.resyncHere(&w) || g.authority.awaitsResync(w) {
		return false
	}
	if w.Writer == states.HostWriter(g.host.Name) {
		err := g.writer().enter(w)
		if err == nil {
			return true
		}
		g.log.Warn("the secondary site has made this host the group's writer, but this host cannot take over", "err", err, "hint", redoubt.Hint(err))
	}
	if err := g.fenced().enter(w); err != nil {
		g.log.Error("cannot record that the group is fenced; the disks are read-only now, but may accept writes again after redoubtd restarts", "err", err)
	}
	return true
}

// resyncHere reports whether w says that this host begins w's epoch with a
// comparison of its disks.
func (g *Group) resyncHere(w *ship.Welcome) bool {
	return !w.Compare.IsZero() && w.Writer == states.HostWriter(g.host.Name) && w.Epoch > g.authority.Role().Epoch
}
