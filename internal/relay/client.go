package relay

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/internal/relay/spool"
	"github.com/redoubt-dr/redoubt/ship"
)

// Client implements ship.Relays for a host. Its fields do not change once it is in use.
type Client struct {
	Relays  []string // NAME@HOST:PORT, in order of preference
	Dial    func(ctx context.Context, relay string) (net.Conn, error)
	FS      vfs.FS
	Dir     string        // remembers each relay's instance
	Silence time.Duration // a relay that says nothing for so long is gone; default 6 s

	writing sync.Mutex // to Dir
}

// Names implements ship.Relays.
func (c *Client) Names() (names []string) {
	for _, addr := range c.Relays {
		name, _ := netmux.Split(addr)
		names = append(names, name)
	}
	return names
}

// Open implements ship.Relays.
func (c *Client) Open(ctx context.Context, name string, a ship.Account) (ship.Depot, error) {
	i := slices.Index(c.Names(), name)
	if i < 0 {
		return nil, &redoubt.Error{Op: "send writes to relay", Object: name, Err: redoubt.ErrNotFound, Hint: "add the relay to source.targets"}
	}
	conn, err := c.Dial(ctx, c.Relays[i])
	if err != nil {
		return nil, err
	}
	d := &depot{line: newLine(context.Background(), conn, cmp.Or(c.Silence, defaultSilence)), name: name, granted: bell.New(), changed: bell.New()}
	context.AfterFunc(d.ctx, func() { conn.Close() })
	if err := d.within(ctx, func() error { return c.introduce(d, a) }); err != nil {
		return nil, err
	}
	go func() { d.hangUp(d.listen()) }()
	go func() { _ = sendUpdates(d.line, frameTerms, d.changed, d.told) }() // listen hears why it ends
	return d, nil
}

func (c *Client) introduce(d *depot, a ship.Account) error {
	if err := d.conn.Greet(); err != nil {
		return err
	}
	dir := filepath.Join(c.Dir, d.name)
	known, _ := spool.ReadInstance(c.FS, dir) // it only lets the relay tell of a loss
	if err := d.conn.SendJSON(frameHello, hello{a, known}); err != nil {
		return err
	}
	w, err := expect[welcome](d.line, frameWelcome)
	if d.holding = w.Holding; err == nil && w.Instance != known {
		c.remember(dir, w.Instance)
	}
	return err
}

// remember may fail: a host whose disk is full needs its relay most.
func (c *Client) remember(dir, instance string) {
	if c.writing.Lock(); vfs.MakeDir(c.FS, dir, 2) == nil {
		_ = spool.WriteInstance(c.FS, dir, instance)
	}
	c.writing.Unlock()
}

// depot implements ship.Depot.
type depot struct {
	*line
	name    string
	granted bell.Bell
	changed bell.Bell // terms have

	mu      sync.Mutex
	holding ship.Holding
	terms   ship.Terms
}

func (d *depot) listen() error {
	for {
		typ, body, err := d.conn.Receive()
		switch {
		case err != nil:
			return err
		case typ == frameGrant:
			d.granted.Ring()
			continue
		case typ != frameHolding:
			return wire.Unexpected(typ)
		}
		h, err := wire.DecodeJSON[ship.Holding](body)
		if err != nil {
			return err
		}
		d.mu.Lock()
		d.holding = h
		d.mu.Unlock()
	}
}

func (d *depot) Holding() ship.Holding {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.holding
}

func (d *depot) Tell(t ship.Terms) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t != d.terms {
		d.terms = t
		d.changed.Ring()
	}
}

func (d *depot) told() ship.Terms {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.terms
}

func (d *depot) Begin(ctx context.Context, w *ship.Warrant) error {
	return d.within(ctx, func() error { return d.ask(frameBegin, w.Encoded()) })
}

func (d *depot) Put(ctx context.Context, s ship.Sealed) error {
	var size uint64
	for _, p := range s.Parts {
		size += uint64(len(p))
	}
	return d.within(ctx, func() error {
		if err := d.ask(frameOffer, wire.AppendUvarints(nil, size)); err != nil {
			return err
		}
		return d.conn.Send(frameDelta, append([][]byte{s.Seal}, s.Parts...)...)
	})
}

// ask sends a frame and waits for the grant.
func (d *depot) ask(typ uint8, body []byte) error {
	if err := d.conn.Send(typ, body); err != nil {
		return err
	}
	d.granted.Wait(d.ctx, nil)
	return context.Cause(d.ctx)
}

// within hangs up if fn fails, or ctx ends before it does.
func (d *depot) within(ctx context.Context, fn func() error) error {
	defer context.AfterFunc(ctx, func() { d.hangUp(context.Cause(ctx)) })()
	if err := fn(); err != nil {
		d.hangUp(err)
	}
	return d.Err()
}

func (d *depot) Done() <-chan struct{} { return d.ctx.Done() }

// Err is redoubt.ErrUnavailable whatever the relay has said: it cannot fence a host.
func (d *depot) Err() error {
	err := context.Cause(d.ctx)
	if err == nil {
		return nil
	}
	return &redoubt.Error{Op: "use relay", Object: d.name, Err: fmt.Errorf("%v: %w", err, redoubt.ErrUnavailable), Hint: redoubt.Hint(err)}
}

func (d *depot) Close() error {
	d.hangUp(redoubt.ErrClosed)
	return nil
}
