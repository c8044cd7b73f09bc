package export

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// errOlder: somebody has writes of production that its own journal lacks. Only what is
// durable there is shipped, so no crash leads to it.
var errOlder = fmt.Errorf("the directory of the production disks was restored from an older copy: %w", redoubt.ErrState)

// reopenedKey is where production's journal has the LSN at which it was opened again, until the
// old primary has answered.
const reopenedKey = "reopened"

// reopenPatience is how long production that is opened again waits for the old primary.
const reopenPatience = time.Second

// older returns errOlder if who has a write that the journal does not have at or below end.
// has is the position of who, and last the fingerprint of its last record.
func (in *Instance) older(end redoubt.LSN, who string, has redoubt.Position, last ship.Fingerprint) error {
	var why string
	switch {
	case has.Epoch != in.Epoch:
		return nil
	case has.LSN > end:
		why = fmt.Sprintf("ended at LSN %d, but %s has writes up to position %s", end, who, has)
	case last.Contradicts(ship.JournalFingerprint(in.journal, last.LSN)) || last.Contradicts(in.Base):
		why = fmt.Sprintf("has a different write at LSN %d than %s", last.LSN, who)
	default:
		return nil
	}
	return &redoubt.Error{Op: "reopen the production disks of group", Object: string(in.Group), Err: fmt.Errorf("the journal in %s %s: %w", in.dir, why, errOlder)}
}

// vet refuses production whose journal is open, before anything is served, if it would show
// an old state and give new writes LSNs that are taken. again: it was open before.
func (op *opener) vet(ctx context.Context, in *Instance, again bool) error {
	if in.Kind != KindFailover {
		return nil
	}
	g, _ := op.o.Node.Catalog().Group(in.Group)
	head := in.journal.Head().LSN
	var last ship.Fingerprint
	if again {
		last, _ = op.o.Store.History().LastFingerprint(ctx, &g, g.Committed) // if it is unknown, the stream checks it later
	}
	if err := in.older(head, "the secondary site's storage", g.Committed, last); err != nil || !again {
		return err
	}
	if at, ok, err := in.reopenedAt(); err != nil || ok && at < head {
		return err // it was written to since: the reverse stream decides
	}
	if g.Moved() && g.State != catalog.StateFailedOver {
		ctx, cancel := context.WithTimeout(ctx, reopenPatience)
		defer cancel()
		p := &production{Instance: in, node: op.node, lineage: g.Lineage}
		w, _ := p.askSource(ctx, g.SourceAddr) // production does not depend on an answer
		if err := in.older(head, "the host", w.Committed, ship.Fingerprint{}); err != nil {
			return err
		}
	}
	return in.journal.PutState(reopenedKey, strconv.AppendUint(nil, uint64(head), 10))
}

func (in *Instance) reopenedAt() (at redoubt.LSN, ok bool, err error) {
	b, ok, err := in.journal.State(reopenedKey)
	if err != nil || !ok {
		return 0, false, err
	}
	n, err := strconv.ParseUint(string(b), 10, 64)
	return redoubt.LSN(n), true, err
}

// inherited returns the fingerprint of a record in the history.
func (p *production) inherited(ctx context.Context, lsn redoubt.LSN) ship.Fingerprint {
	g, _ := p.node.o.Node.Catalog().Group(p.Group)
	at, ok := g.Lineage.WriteAt(redoubt.Position{Epoch: p.Epoch, LSN: max(p.Point.LSN, p.store.Acked())}, lsn)
	if !ok {
		return ship.Fingerprint{}
	}
	f, err := p.node.o.Store.History().LastFingerprint(ctx, &g, at)
	if err != nil {
		p.log.Warn("cannot read the last write that the host and the production disks have in common", "lsn", lsn, "err", err)
	}
	return f
}

// dialFollower connects to the old primary for the stream, whose sender checks its fingerprint.
func (r *reverse) dialFollower(ctx context.Context, addr string) (net.Conn, error) {
	if err := r.p.confirmReopening(ctx, addr); err != nil {
		return nil, err
	}
	return r.p.dialSource(ctx, addr)
}

// confirmReopening deletes reopenedKey once the old primary has answered.
func (p *production) confirmReopening(ctx context.Context, addr string) error {
	if _, ok, err := p.reopenedAt(); err != nil || !ok {
		return err
	}
	w, err := p.askSource(ctx, addr)
	if err != nil {
		return err
	}
	if !w.Fenced && !w.Fingerprints {
		return fmt.Errorf("the host does not identify its last write: %w", redoubt.ErrState)
	}
	return p.journal.PutState(reopenedKey, nil)
}

// parted returns why the history cannot follow production, if it has writes that production does not.
func (p *production) parted() error {
	if err := p.storeStatus().LastError; errors.Is(err, ship.ErrDiverged) {
		return &redoubt.Error{Op: "store the writes to the production disks of group", Object: string(p.Group), Err: fmt.Errorf("the secondary site has stored different writes at the same positions: %w", errOlder),
			Hint: "no new recovery points are created. If you need the latest writes, copy the production disks first. In any case, stop redoubtd on the node that serves them, and on another node run: redoubt failover unplanned " + string(p.Group)}
	}
	return nil
}

// bindToPoint sets the Base of a new export, and refuses to reopen a test failover over different
// writes at the same position. For production, vet decides.
func (op *opener) bindToPoint(ctx context.Context, spec *Spec, dir string) error {
	g, _ := op.o.Node.Catalog().Group(spec.Group)
	if !spec.Opened {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		spec.Base, _ = op.o.Store.History().LastFingerprint(ctx, &g, spec.Point) // a failover must not depend on it
		return nil
	}
	if spec.Kind != KindTest {
		return nil
	}
	replaced, err := op.points.pointReplaced(ctx, &g, spec.Point, spec.Base)
	if replaced {
		return damaged(dir, "recovery point %s now has different writes than when the test failover began", spec.Point)
	}
	return err
}

// pointReplaced reports whether a point that had the fingerprint base is known to have other writes now.
func (pc *pointChecks) pointReplaced(ctx context.Context, g *catalog.Group, point redoubt.Position, base ship.Fingerprint) (bool, error) {
	if base.LSN == 0 {
		return false, nil
	}
	for _, stretch := range g.Lineage.Path(point) {
		if base.LSN <= stretch.From || base.LSN > stretch.To {
			continue
		}
		last, err := pc.o.Store.History().LastFingerprint(ctx, g, redoubt.Position{Epoch: stretch.Epoch, LSN: base.LSN})
		// Not every LSN has a stored record. But one writer cannot have made an earlier record at a later time.
		writtenLater := last.LSN > stretch.From && base.Time != 0 && last.Time > base.Time
		return writtenLater || last.Contradicts(base), err
	}
	return false, nil
}
