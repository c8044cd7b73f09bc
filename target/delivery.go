package target

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// deliver answers a relay that brings sealed deltas. The signed stream header (ship.Warrant) may be
// old or replayed, so nothing is concluded from it: it continues what is committed, or it is refused.
func (c *handshake) deliver(ctx, conn context.Context) (w ship.Welcome, _ ship.Stream, err error) {
	h := &c.h
	if c.g, err = c.history.CurrentGroup(ctx, h.Group); err != nil {
		return w, nil, err
	}
	if keep := c.lateKeeper.Load(); keep != nil && c.isLate() {
		return c.deliverLate(ctx, conn, *keep)
	}
	if c.g.Owner != c.self {
		w, err = c.redirect(&c.g)
		return w, nil, err
	}
	r, err := c.continues()
	if err != nil {
		return w, nil, err
	}
	st := c.streams.live(h.Group)
	if st != nil && !st.relayed {
		return w, nil, c.later("the host currently replicates directly, not through a relay")
	}
	until, err := c.deliveryLimit(ctx, &r, st)
	if err != nil {
		return w, nil, err
	}
	if _, err := c.recordRun(ctx, &c.g, h.Run, nil); err != nil {
		return w, nil, err
	}
	otherRun := st != nil && st.unattended && ship.Run(st.deliveries.lowest.Load()) != h.Run // which may have other disks
	if st == nil || st.ctx.Err() != nil || otherRun {
		if st, err = c.openUnattended(ctx); err != nil {
			return w, nil, err
		}
	}
	return c.welcome(&c.g), st.newDelivery(conn, h.Run, until), nil
}

// later returns a temporary refusal.
func (c *handshake) later(why string) error {
	return c.fail(fmt.Errorf("%s: %w", why, redoubt.ErrUnavailable), "the relay keeps the writes and retries automatically")
}

// continues refuses a run that does not continue what is committed.
func (c *handshake) continues() (r runs, err error) {
	g, h := &c.g, &c.h
	r, noted := runsOf(c.catalog, g)
	journal := c.catalog.Binding(g.ID).Journal
	otherJournal := journal != "" && journal != h.Journal
	unannounced := h.Epoch > g.Epoch || !noted || h.Life == nil || otherJournal
	switch unreadable := checkDocuments(c.catalog, g); {
	case unreadable != nil:
		err = c.later(unreadable.Error())
	case h.UUID != g.UUID || h.Source != g.Source:
		err = c.fail(fmt.Errorf("the group's name now belongs to a different group: %w", redoubt.ErrFenced), "")
	case h.Epoch < g.Epoch || h.Epoch == g.Epoch && g.Writer != catalog.SourceWriter(h.Source):
		err = c.fail(fmt.Errorf("%s has been the group's writer since epoch %d: %w", g.Writer, g.Epoch, redoubt.ErrFenced), "")
	case unannounced:
		err = c.later("the secondary site does not recognise the journal that the relayed writes come from; the host must connect to the site first")
	case h.Run < r.Lowest:
		err = c.fail(fmt.Errorf("the host has started replication stream %d, so the relay's writes from the older stream %d are obsolete: %w", r.Lowest, h.Run, redoubt.ErrExists), "")
	case g.Held() || isSeeding(c.catalog, g):
		err = c.later("the group is " + g.State.String())
	case h.Tail > g.Committed.LSN+1:
		err = c.later(fmt.Sprintf("the relay's stream %d begins at LSN %d, but the stored writes end at LSN %d, so writes in between are missing", h.Run, h.Tail, g.Committed.LSN))
	}
	return r, err
}

// deliveryLimit returns the last LSN that the header's incarnation may deliver. The site may not know
// the incarnation, if the host started and died while the link was down. It is then accepted if it
// descends from the known one, and that one does not reconnect in time. st is the group's stream, or nil.
func (c *handshake) deliveryLimit(ctx context.Context, r *runs, st *stream) (until redoubt.LSN, err error) {
	h := &c.h
	l := c.catalog.Lives(h.Group)
	if l.Life == "" || l.Life == h.Life.ID {
		return math.MaxUint64, nil
	}
	if i := slices.IndexFunc(r.Before, func(p ship.PastLife) bool { return p.ID == h.Life.ID }); i >= 0 {
		return r.Before[i].Until, nil
	}
	hostConnected := st != nil && !st.unattended
	if k, _ := relationOf(&l, &c.g, h, false); k != laterStart || l.Lost != "" || hostConnected {
		return 0, c.later("the host's redoubtd has restarted, and the writes on the relay were not sent by the redoubtd process that the secondary site currently accepts writes from")
	}
	if !c.hosts.graceExpired(h) {
		return 0, c.later("the host's redoubtd restarted before it sent these writes to the relay; the secondary site waits a while for the host to reconnect before it accepts them")
	}
	if err := c.hosts.endDeliveries(ctx, &c.g); err != nil {
		return 0, err
	}
	if k, _ := relationOf(&l, &c.g, h, false); k != laterStart {
		return 0, c.later("the host's redoubtd has restarted, and the writes on the relay were not sent by the redoubtd process that the secondary site currently accepts writes from")
	}
	if _, err := c.recordRun(ctx, &c.g, h.Run, h.Life); err != nil {
		return 0, err
	}
	h.From = l.Addr
	return math.MaxUint64, c.hosts.recordSender(ctx, &c.g, h)
}

// openUnattended opens a stream for deliveries while the source is away.
func (c *handshake) openUnattended(ctx context.Context) (*stream, error) {
	st, g, err := c.ingest.openStream(ctx, c.g.ID, &c.h)
	if err != nil {
		return nil, err
	}
	if !sameTerm(&g, &c.g) || g.Held() {
		st.Close()
		return nil, c.later("the group's state, epoch or owner changed during the request")
	}
	c.g = g
	return st, nil
}
