package tunnel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// uplink keeps a relay's line to one node.
type uplink struct {
	*Relay
	addr string
	wake bell.Bell // the hosts have changed
	end  context.CancelFunc
	wg   sync.WaitGroup
}

// keepUplinks has one for each node, until ctx is done.
func (r *Relay) keepUplinks(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for pause := time.Duration(0); sleep(ctx, pause); pause = beat {
		nodes := r.Nodes()
		r.mu.Lock()
		for addr, u := range r.uplinks {
			if !slices.Contains(nodes, addr) {
				u.end()
				delete(r.uplinks, addr)
			}
		}
		for _, addr := range nodes {
			if r.uplinks[addr] == nil {
				ctx, end := context.WithCancel(ctx)
				u := &uplink{Relay: r, addr: addr, wake: bell.New(), end: end}
				r.uplinks[addr] = u
				wg.Go(func() { u.run(ctx) })
			}
		}
		r.mu.Unlock()
	}
}

func (u *uplink) run(ctx context.Context) {
	defer u.wg.Wait()
	for pause := time.Duration(0); sleep(ctx, pause); {
		err := u.hold(ctx)
		if errors.Is(err, redoubt.ErrDenied) || errors.Is(err, pki.ErrNoProtocol) {
			pause = min(pause+redial, time.Minute)
		} else {
			pause = redial
		}
		if ctx.Err() == nil {
			u.causes.Warn(u.log, time.Now(), u.addr, "cannot connect to a node, so that node cannot reach hosts through this relay", "node", u.addr, "err", err, "hint", redoubt.Hint(err))
		}
	}
}

func (u *uplink) open(ctx context.Context, typ uint8, m message) (*line, error) {
	c, err := u.direct.Dial(ctx, u.addr, netmux.ProtoCallback, u.cred, pki.RoleTarget)
	if err != nil {
		return nil, err
	}
	l := newLine(c)
	l.send(typ, m)
	return l, nil
}

// hold holds one line until it fails.
func (u *uplink) hold(ctx context.Context) error {
	l, err := u.open(ctx, frameLine, message{})
	if err != nil {
		return err
	}
	l.ExpectReader()
	defer l.endWith(ctx)()
	var known vouchers
	defer l.repeat(u.wake, func() { known = u.announce(l, known) })()
	for {
		switch typ, m, err := l.receive(0); {
		case err != nil:
			return err
		case typ == frameLine:
			u.mu.Lock()
			u.told = m.Nodes
			u.mu.Unlock()
		case typ == frameRing:
			l.pickUp(&u.wg, func() { u.putThrough(ctx, m) })
		}
	}
}

// vouchers are by host, as ROLE/NAME.
type vouchers map[string]*pki.Signature

// announce tells a node which hosts have come and gone, and returns what it knows then.
func (u *uplink) announce(l *line, known vouchers) vouchers {
	now := vouchers{}
	u.mu.Lock()
	for _, g := range u.hosts {
		if g.voucher != nil {
			now[g.Identity().String()] = g.voucher
		}
	}
	u.mu.Unlock()
	for host := range known {
		if now[host] == nil {
			l.send(frameLine, message{Gone: host})
		}
	}
	for host, v := range now {
		if known[host] != v {
			l.send(frameLine, message{Voucher: v})
		}
	}
	return now
}

// putThrough connects the node with the host that it has rung for, or tells it why not.
func (u *uplink) putThrough(ctx context.Context, m message) {
	host, refusal := u.ringHost(ctx, m)
	switch node, err := u.open(ctx, frameAnswer, answer(m.Call, refusal)); {
	case err == nil && refusal == nil:
		u.wg.Go(func() { splice(ctx, node, host) })
	case err == nil:
		node.Close()
	case refusal == nil:
		host.Close()
	}
}

func (u *uplink) ringHost(ctx context.Context, m message) (*line, error) {
	l := u.lineOf(m.Host, m.Addr)
	if l == nil {
		return nil, fmt.Errorf("%s is not connected to the relay", m.Host)
	}
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	back, err := u.calls.ring(ctx, l, message{})
	if err != nil {
		return nil, fmt.Errorf("%s did not open the connection that the relay requested: %w", m.Host, err)
	}
	return back, nil
}
