package target

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/ship"
)

// Who may open a stream where: every answer that a Hello can get.
func TestHello(t *testing.T) {
	s := newSite(t, 3)
	web1 := pki.Identity{Role: pki.RoleSource, Name: "web1"}
	hello := func(change func(*ship.Hello)) ship.Hello {
		h := ship.Hello{Group: "shop", UUID: "u1", Source: "web1", Epoch: 1, Lineage: redoubt.Lineage{{Epoch: 1}}, Head: 7,
			Disks: []redoubt.Disk{{ID: 1, Name: "root", Size: 1 << 20}}}
		if change != nil {
			change(&h)
		}
		return h
	}
	say := func(h *host, who pki.Identity, m ship.Hello) (ship.Welcome, error) {
		w, st, err := h.store.Sink().Hello(t.Context(), who, m)
		if st != nil {
			noErr(t, st.Begin(w.Committed.LSN+1))
			isErr(t, st.Begin(w.Committed.LSN+2), redoubt.ErrGap)
			st.Close()
		}
		w.Accepted = st != nil
		return w, err
	}
	_, err := say(s.nodes[1], web1, hello(func(h *ship.Hello) { h.Probe = true }))
	isErr(t, err, redoubt.ErrNotFound)
	_, err = say(s.nodes[1], pki.Identity{Role: pki.RoleSource, Name: "web2"}, hello(nil))
	isErr(t, err, redoubt.ErrNotFound) // a foreign host creates no group in another's name
	_, err = say(s.nodes[1], pki.Identity{Role: pki.RoleOperator, Name: "eve"}, hello(nil))
	isErr(t, err, redoubt.ErrDenied)
	_, err = say(s.nodes[1], pki.Identity{Role: pki.RoleTarget, Name: "web1"}, hello(nil))
	isErr(t, err, redoubt.ErrDenied)
	_, err = say(s.nodes[1], web1, hello(func(h *ship.Hello) { h.Reverse = true }))
	isErr(t, err, redoubt.ErrInvalid)
	_, err = say(s.nodes[1], web1, hello(func(h *ship.Hello) { h.Group = "../etc" }))
	isErr(t, err, redoubt.ErrInvalid)

	_, err = say(s.nodes[1], web1, hello(nil)) // creates the group
	noErr(t, err)
	o := s.owner("shop")
	for _, h := range s.nodes {
		w, err := say(h, web1, hello(nil))
		noErr(t, err)
		if h == o && !w.Accepted || h != o && w.Redirect != o.addr {
			t.Errorf("%s answers %+v, the owner is %s", h.id, w, o.id)
		}
	}
	w, err := say(o, web1, hello(func(h *ship.Hello) { h.Probe = true }))
	noErr(t, err)
	if w.Accepted || w.Fenced || w.Epoch != 1 || w.Writer != "source/web1" || w.State != catalog.StateInitialSync.String() {
		t.Errorf("probe: %+v", w)
	}
	_, err = say(o, web1, hello(func(h *ship.Hello) { h.UUID, h.Disks = "u2", []redoubt.Disk{{ID: 1, Name: "root", Size: 2 << 20}} }))
	isErr(t, err, redoubt.ErrExists)                               // with the group's own disks it would be its source without its state: TestLostIdentity
	asks := ship.Hello{Group: "shop", Source: "web1", Probe: true} // it has nothing of the group
	w, err = say(s.nodes[1], web1, asks)
	noErr(t, err)
	if g, _ := o.node.Catalog().Group("shop"); w.UUID != "u1" || w.Lost != "" || g.State != catalog.StateInitialSync {
		t.Errorf("asked what is there: %+v; the group is %s", w, g.State)
	}
	asks.Source = "web2"
	_, err = say(o, pki.Identity{Role: pki.RoleSource, Name: "web2"}, asks)
	isErr(t, err, redoubt.ErrExists)
	_, err = say(o, web1, hello(func(h *ship.Hello) { h.Disks = []redoubt.Disk{{ID: 1, Name: "root", Size: 1 << 19}} }))
	isErr(t, err, redoubt.ErrInvalid) // disks grow only
	for _, who := range []pki.Identity{{Role: pki.RoleSource, Name: "web2"}, {Role: pki.RoleTarget, Name: "n1"}} {
		w, err := say(o, who, hello(nil))
		noErr(t, err)
		if !w.Fenced || w.Accepted {
			t.Errorf("%s gets %+v", who, w)
		}
	}
	_, err = say(o, web1, hello(func(h *ship.Hello) { h.Advertise = "web1.example:7100" }))
	noErr(t, err)
	if g, _ := o.node.Catalog().Group("shop"); g.SourceAddr != "web1.example:7100" {
		t.Errorf("the source listens at %q", g.SourceAddr)
	}
	// The content of a disk counts in the sectors of its device, wherever it is opened.
	s.eventually("points with the disk's sectors", func() bool { // the owner may be another one by now
		o := s.owner("shop")
		_, err := say(o, web1, hello(func(h *ship.Hello) { h.Disks[0].Sector = 4096 }))
		noErr(t, err)
		d := o.node.Catalog().DisksAt("shop", redoubt.Position{Epoch: 1})
		return len(d) == 1 && d[0].Sector == 4096
	})
}

// A second stream of the same group takes the place of the first.
func TestStreamReplaced(t *testing.T) {
	s := newSite(t, 3)
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.shipped()
	o := s.owner(src.group)
	h := src.hello()
	h.Epoch, h.Head, h.Tail, h.Journal = 1, src.j.Head().LSN, src.j.Tail(), src.j.ID()
	w, st, err := o.store.Sink().Hello(t.Context(), pki.Identity{Role: pki.RoleSource, Name: src.name}, h)
	noErr(t, err)
	if w.Committed.LSN != src.j.Head().LSN {
		t.Errorf("committed %s, shipped %s", w.Committed, src.j.Head())
	}
	src.write(50) // the sender is cut off, comes back and takes over in its turn
	src.shipped()
	select {
	case err := <-st.(*stream).Broken():
		isErr(t, err, redoubt.ErrClosed)
	case <-time.After(20 * time.Second):
		t.Fatal("the replaced stream is not told")
	}
	st.Close()
	noErr(t, stopped(stop()))
}

// A host makes no groups without number, and one that is not needed can go.
func TestGroupsOfOneHostAreBounded(t *testing.T) {
	s := newSiteWith(t, 3, func(o *Options) { o.GroupsEach = 2 })
	say := func(source, group string) error {
		h := ship.Hello{Group: redoubt.GroupID(group), UUID: "uuid-" + group, Source: source, Epoch: 1, Disks: []redoubt.Disk{{ID: 1, Name: "root", Size: 1 << 20}}}
		_, st, err := s.nodes[0].store.Sink().Hello(t.Context(), pki.Identity{Role: pki.RoleSource, Name: source}, h)
		if st != nil {
			st.Close()
		}
		return err
	}
	noErr(t, say("web1", "a"))
	noErr(t, say("web1", "b"))
	isErr(t, say("web1", "c"), redoubt.ErrDenied)
	noErr(t, say("web2", "d"))
	store := s.nodes[1].store
	isErr(t, store.Forget(t.Context(), "a"), redoubt.ErrState)
	_, err := store.Operate(t.Context(), "a", catalog.OpUnprotect, "ann", "")
	noErr(t, err)
	noErr(t, store.Forget(t.Context(), "a"))
	noErr(t, say("web1", "c"))
}

// A node that is given up while it has a group's production stays its writer until the next
// failover. Its certificate adds nothing to the history, calls no store, and is not named to sources.
func TestRemovedNodeIsRefused(t *testing.T) {
	s := newSite(t, 4)
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.shipped()
	noErr(t, stopped(stop()))
	s.whole(src.group)
	stays, gone := s.nodes[0], s.nodes[3]
	_, err := stays.node.Propose(t.Context(), catalog.Promote{Group: src.group, Kind: catalog.PromoteUnplanned, Point: src.j.Head(), NewEpoch: 2,
		Writer: catalog.TargetWriter(gone.id), Now: time.Now().UnixNano()})
	noErr(t, err)
	h := src.hello()
	h.Epoch, h.Head = 2, src.j.Head().LSN
	ships := func() (err error) {
		s.eventually("the owner's answer", func() bool {
			var st ship.Stream
			if _, st, err = s.owner(src.group).store.Sink().Hello(t.Context(), gone.cred.Identity(), h); st != nil {
				st.Close()
			}
			return st != nil || errors.Is(err, redoubt.ErrDenied)
		})
		return err
	}
	pool := rpc.NewPool(func(ctx context.Context, addr string) (net.Conn, error) {
		return netmux.Dial(ctx, addr, netmux.ProtoPeer, gone.cred)
	})
	defer pool.Close()
	calls := func() error {
		_, err := pool.Call(t.Context(), stays.addr, "target.ping", nil)
		return err
	}
	noErr(t, ships())
	noErr(t, calls())

	gone.stop()
	s.eventually("its removal", func() bool { return stays.node.Remove(t.Context(), gone.id, true) == nil })
	noErr(t, stays.node.Barrier(t.Context()))
	for what, err := range map[string]error{"ships": ships(), "calls a store": calls()} {
		if !errors.Is(err, redoubt.ErrDenied) {
			t.Errorf("it %s: %v", what, err)
		}
	}
	g, _ := stays.node.Catalog().Group(src.group)
	if got := stays.store.Sink().(*sink).welcome(&g).Nodes; !slices.Equal(got, []string{"n1", "n2", "n3"}) {
		t.Errorf("sources hear that the members are %v", got)
	}
}
