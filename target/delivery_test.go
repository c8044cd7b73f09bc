package target

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/ship"
)

// absentSource has shipped its first copy up to at, has told of run 1, and has gone silent with 40 more writes.
func absentSource(t *testing.T) (src *source, at redoubt.LSN) {
	s := openSite(&site{t: t, set: func(o *Options) { o.LifeGrace = 100 * time.Millisecond }, logFile: 4 << 20, silent: time.Minute, cache: 4 << 20}, 3)
	s.eventually("the cluster's name", func() bool { return s.nodes[0].node.Catalog().Cluster() != "" })
	src = newSource(t, s, seeded.Rand(t))
	src.live("a")
	stop := src.run()
	src.copyAll()
	src.shipped()
	noErr(t, stopped(stop()))
	at = src.snap()
	src.introduce(func(h *ship.Hello) { h.Run = 1 })
	for range 8 {
		src.write(5)
		src.snap()
	}
	return src, at
}

// introduce says Hello, and leaves.
func (s *source) introduce(change func(*ship.Hello)) ship.Welcome {
	s.t.Helper()
	owner := s.site.owner(s.group)
	conn, err := s.dial(s.t.Context(), owner.addr)
	noErr(s.t, err)
	h := s.hello()
	h.Epoch, h.Head, h.Tail = 1, s.j.Head().LSN, 1
	change(&h)
	w, err := ship.Introduce(s.t.Context(), conn, h)
	noErr(s.t, err)
	_ = conn.Close()
	s.site.eventually("the end of the stream", func() bool { return owner.store.streams.live(s.group) == nil })
	return w
}

// courier has one run of a source.
type courier struct {
	*source
	warrant *ship.Warrant
	sealer  *ship.Sealer
}

func (s *source) begin(cred *pki.Credentials, run ship.Run, start redoubt.LSN) courier {
	h := s.hello()
	h.Epoch = 1
	w, sealer, err := ship.NewWarrant(cred, h, run, start)
	noErr(s.t, err)
	return courier{s, w, sealer}
}

func (c courier) try() (*ship.Delivery, error) {
	gateway := c.site.nodes[1]
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		return netmux.Dial(ctx, addr, netmux.ProtoShip, gateway.cred, pki.RoleTarget)
	}
	return ship.Deliver(c.t.Context(), dial, gateway.addr, c.warrant.Encoded(), func(_, _ redoubt.LSN) {})
}

func (c courier) open() (v *ship.Delivery) {
	c.t.Helper()
	c.site.eventually("a delivery", func() bool {
		var err error
		if v, err = c.try(); !errors.Is(err, redoubt.ErrUnavailable) {
			noErr(c.t, err)
		}
		return err == nil
	})
	return v
}

func (c courier) refused(want error) {
	c.t.Helper()
	_, err := c.try()
	isErr(c.t, err, want)
}

// brings returns when the writes are committed, or with why the delivery has ended.
func (c courier) brings(v *ship.Delivery, first, last redoubt.LSN) error {
	c.t.Helper()
	b := ship.NewBuilder(c.group, 1, ship.NewCompressor(ship.CodecS2))
	noErr(c.t, c.j.Replay(first, func(w *redoubt.Write) error {
		if w.LSN > last {
			return nil
		}
		return b.Add(w)
	}))
	d, err := b.Finish()
	noErr(c.t, err)
	before := ship.JournalFingerprint(c.j, first-1)
	d.SetLink([ship.LinkLen]byte(binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(nil, uint64(before.Time)), before.Sum)))
	seal, err := c.sealer.Seal(d)
	noErr(c.t, err)
	_ = v.Send(d, seal) // Err tells
	c.site.eventually("an answer", func() bool { return v.Committed() >= last || v.Err() != nil })
	return v.Err()
}

func (s *source) standsAt(lsn redoubt.LSN) {
	s.t.Helper()
	n := s.site.owner(s.group).node
	noErr(s.t, n.Barrier(s.t.Context()))
	g, _ := n.Catalog().Group(s.group)
	if l := n.Catalog().Lives(s.group); g.Committed.LSN != lsn || g.State != catalog.StateProtected || l.Lost != "" || len(l.Others) > 0 {
		s.t.Fatalf("the group is %s at %s, want LSN %d; %+v", g.State, g.Committed, lsn, l)
	}
}

func TestADeliveryOnlyContinuesHistory(t *testing.T) {
	src, at := absentSource(t)
	_, _, heard := src.site.owner(src.group).store.Head(src.group)
	older, newer := src.begin(src.cred, 2, at+1), src.begin(src.cred, 3, at+6)
	newer.refused(redoubt.ErrUnavailable) // and makes nothing void
	for _, other := range []pki.Identity{{Role: pki.RoleSource, Name: "web2"}, {Role: pki.RoleRelay, Name: src.name}} {
		src.begin(src.site.issue(other), 9, at+1).refused(redoubt.ErrDenied)
	}
	open := older.open()
	if err := newer.brings(older.open(), at+1, at+10); err == nil || !strings.Contains(err.Error(), "relayed writes differ from those") {
		t.Fatalf("with another run's seal: %v", err)
	}
	isErr(t, older.brings(older.open(), at+2, at+10), redoubt.ErrUnavailable)
	src.standsAt(at)

	noErr(t, older.brings(open, at+1, at+12))
	v := newer.open()
	noErr(t, newer.brings(v, at+6, at+20))
	isErr(t, older.brings(open, at+13, at+30), redoubt.ErrUnavailable)
	older.refused(redoubt.ErrExists)
	src.standsAt(at + 20)
	if _, _, now := src.site.owner(src.group).store.Head(src.group); !now.Equal(heard) {
		t.Errorf("the source seems to have been heard of at %s", now)
	}

	// Hellos that deliveries have overtaken.
	if w := src.introduce(func(h *ship.Hello) { h.Head, h.GivenUp, h.Relayed, h.Watch = at, at+30, true, true }); !w.Accepted || w.Gap || w.Run != 3 {
		t.Errorf("one that watches: %+v", w)
	}
	if w := src.introduce(func(h *ship.Hello) { h.Head, h.GivenUp, h.Run = at, at+30, 1 }); w.Accepted || w.Run != 3 {
		t.Errorf("one of an old run: %+v", w)
	}
	src.standsAt(at + 20)

	src.live("a")
	src.run()
	src.shipped()
	newer.refused(redoubt.ErrUnavailable)
	src.checkAll(1)
}

// A host restarts while the link is down, and again before it is back.
func TestDeliveriesOfSeveralLives(t *testing.T) {
	src, at := absentSource(t)
	a, b := ship.PastLife{ID: "a", Until: at + 10}, ship.PastLife{ID: "b", Until: at + 30}
	first := src.begin(src.cred, 2, at+1)
	noErr(t, first.brings(first.open(), at+1, at+10))
	src.live("copy", ship.PastLife{ID: "a", Until: at})
	if _, err := src.begin(src.cred, 9, at+1).try(); err == nil || !strings.Contains(err.Error(), "not sent by the redoubtd process") {
		t.Fatalf("a copy of the host: %v", err)
	}

	src.live("b", a)
	second := src.begin(src.cred, 3, at+11)
	second.refused(redoubt.ErrUnavailable) // the known life has its time
	noErr(t, second.brings(second.open(), at+11, at+20))

	src.live("c", a, b)
	if w := src.introduce(func(h *ship.Hello) { h.Relayed, h.Watch = true, true }); !w.Accepted {
		t.Fatalf("%+v", w)
	}
	v := second.open()
	noErr(t, second.brings(v, at+21, at+30))
	isErr(t, second.brings(v, at+31, at+35), redoubt.ErrUnavailable) // beyond its life
	src.standsAt(at + 30)
	third := src.begin(src.cred, 4, at+31)
	noErr(t, third.brings(third.open(), at+31, at+40))
	src.checkAll(1)
}

// A host was put back, and a relay delivers what it has forgotten while its Hello is being answered.
func TestDeliveriesOvertakeAHostThatWasPutBack(t *testing.T) {
	src, at := absentSource(t)
	store := src.site.owner(src.group).store
	old := src.begin(src.cred, 2, at+1)
	v := old.open()
	noErr(t, old.brings(v, at+1, at+10))
	g, err := store.group(src.group)
	noErr(t, err)
	noErr(t, old.brings(v, at+11, at+30))

	src.live("b", ship.PastLife{ID: "a", Until: at + 20})
	h := src.hello()
	h.Epoch, h.From = 1, store.catalog.Lives(src.group).Addr
	if why, ok, err := store.checkHost(t.Context(), &g, &h, &ship.Welcome{}); !ok || err != nil || !strings.Contains(why, "restored to an earlier state") {
		t.Errorf("ok %v, %q, %v", ok, why, err)
	}
	if store.streams.live(src.group) != nil {
		t.Error("deliveries go on")
	}
}
