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
)

// errOlder: somebody has writes of production that its own journal lacks. Only what is
// durable there is shipped, so no crash leads to it.
var errOlder = fmt.Errorf("its folder was put back from an older copy: %w", redoubt.ErrState)

// reopenedKey is where production's journal has the LSN at which it was opened again,
// until the old primary is known to have no later one.
const reopenedKey = "reopened"

// reopenPatience is how long production that is opened again waits for the old primary.
const reopenPatience = time.Second

// older returns errOlder if what who has is above end, where the journal ended.
func (in *Instance) older(end redoubt.LSN, who string, has redoubt.Position, hint string) error {
	if has.Epoch != in.Epoch || has.LSN <= end {
		return nil
	}
	return &redoubt.Error{Op: "go on with production of", Object: string(in.Group), Hint: hint,
		Err: fmt.Errorf("the journal in %s ended at LSN %d, and %s has %s: %w", in.dir, end, who, has, errOlder)}
}

// vet refuses production whose journal is open, before anything is served, if it would show
// an old state and give new writes LSNs that are taken. again: it was open before.
func (m *Manager) vet(ctx context.Context, in *Instance, again bool) error {
	if in.Kind != KindFailover {
		return nil
	}
	g, _ := m.o.Node.Catalog().Group(in.Group)
	head := in.journal.Head().LSN
	if err := in.older(head, "the stored history", g.Committed, ""); err != nil || !again {
		return err
	}
	if at, ok, err := in.reopenedAt(); err != nil || ok && at < head {
		return err // it was written to since: dialFollower decides
	}
	if g.Moved() && g.State != catalog.StateFailedOver {
		ctx, cancel := context.WithTimeout(ctx, reopenPatience)
		defer cancel()
		p := &production{Instance: in, m: m, lineage: g.Lineage}
		w, _ := p.askSource(ctx, g.SourceAddr) // production does not depend on an answer
		if err := in.older(head, "the old primary", w.Committed, ""); err != nil {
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

// dialFollower connects to the old primary for the stream, unless it has other writes under
// the LSNs that production has given since it was opened again.
func (r *reverse) dialFollower(ctx context.Context, addr string) (net.Conn, error) {
	p := r.p
	at, ok, err := p.reopenedAt()
	if err == nil && ok && r.cursor.Acked() <= at { // else an earlier version has shipped meanwhile
		err = p.vetFollower(ctx, addr, at)
	}
	if err == nil && ok {
		err = p.journal.PutState(reopenedKey, nil)
	}
	if err != nil {
		return nil, err
	}
	return p.dialSource(ctx, addr)
}

func (p *production) vetFollower(ctx context.Context, addr string, reopened redoubt.LSN) error {
	w, err := p.askSource(ctx, addr)
	if err != nil {
		return err
	}
	return p.older(reopened, "the old primary", w.Committed, "production has gone on without these writes, and nothing is shipped to the old primary. "+
		"Stop redoubtd there, copy its disks if you need them, remove the group's folder there and start it; what differs is overwritten then")
}

// parted returns the refusal of dialFollower while that keeps the old primary from following.
func (p *production) parted() error {
	if s := p.reverseStatus(); s != nil && !s.Connected && errors.Is(s.LastError, errOlder) {
		return s.LastError
	}
	return nil
}
