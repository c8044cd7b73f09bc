package trunk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/ship"
)

const mib = 1 << 20

func TestClonesGoOnce(t *testing.T) {
	b := newBed(t, 8*mib, Options{})
	image := noise(b.rng, mib)
	var clones []*group
	for i := range 8 {
		clones = append(clones, b.group(fmt.Sprint("h", i), redoubt.GroupID(fmt.Sprint("g", i))))
	}
	for _, g := range clones {
		delta, seal := g.seal(image)
		go g.lane.Send(b.ctx, delta, seal)
	}
	for _, g := range clones {
		b.until("an acknowledgement", func() bool { return g.lane.Committed() == g.head })
	}
	if s := b.trunk.Status(); s.Shared != 7*mib || s.Sent > mib*11/10 || s.Offered < 8*mib {
		t.Errorf("at once: %+v", s)
	}
	clones[0].hangUp()
	if n := b.group("late", "late").write(image); n > mib/100 {
		t.Errorf("a clone after a reconnect costs %d bytes", n)
	}
}

func TestLinkReachesTheOwner(t *testing.T) {
	b := newBed(t, mib, Options{})
	g := b.group("h", "g")
	delta, seal := g.seal(noise(b.rng, 4096))
	d, err := ship.Parse(delta)
	b.must(err)
	const link = "twelve bytes"
	d.SetLink([ship.LinkLen]byte([]byte(link)))
	if g.deliver(d.Encoded(), seal); g.link.Load() != link {
		t.Errorf("the owner got the link %q", g.link.Load())
	}
}

func TestSealedWriteCostsLessThanADirectOne(t *testing.T) {
	b := newBed(t, mib, Options{})
	g := b.group("h", "g")
	relayed, direct := 0, 0
	for range 50 {
		delta, seal := g.seal(noise(b.rng, blockSize))
		relayed += b.cost(func() { g.deliver(delta, seal) })
		direct += g.lane.s.conn.Conn.Conn.(*netmux.Conn).WireSize(wire.HeaderLen + len(delta))
	}
	if t.Logf("%d bytes against %d", relayed/50, direct/50); relayed >= direct {
		t.Fail()
	}
}

func TestFaultOfTheRingCostsAResend(t *testing.T) {
	b := newBed(t, 8*mib, Options{})
	g, image, fs := b.group("h", "g"), noise(b.rng, mib), b.nodes[0].fs
	g.write(image)
	f, err := fs.OpenFile("/rings/"+g.lane.s.conn.ring.ID, os.O_RDWR, 0)
	b.must(err)
	stored := make([]byte, 32)
	_, err = f.ReadAt(stored, 5000)
	if b.must(err); bytes.Contains(image, stored) {
		t.Error("the ring is not encrypted")
	}
	_, err = f.WriteAt([]byte{^stored[0]}, 5000)
	b.must(errors.Join(err, f.Close()))
	if first, second := g.write(image), g.write(image); first < mib || second > mib/100 {
		t.Errorf("after damage: %d bytes, then %d", first, second)
	}
	fs.Limit(blockSize)
	if g.write(noise(b.rng, mib)); g.lane.s.conn.ring.Slots != 0 {
		t.Error("a ring on a full disk")
	}
	if left, _ := fs.ReadDir("/rings"); len(left) > 0 {
		t.Errorf("%v stay", left)
	}
}

func TestRingMakesWayOnADiskThatFills(t *testing.T) {
	b := newBed(t, 8*mib, Options{})
	g, n := b.group("h", "g"), b.nodes[0]
	g.write(noise(b.rng, mib))
	n.ring.Store(mib / 8)
	b.until("the end of the ring", func() bool { return g.lane.Err() != nil })
	if g.write(noise(b.rng, mib)); n.fs.Used() != mib/8 {
		t.Errorf("rings have %d bytes", n.fs.Used())
	}
}

func TestAnotherGatewayTakesOver(t *testing.T) {
	for name, lose := range map[string]func(*node){
		"dead":    func(n *node) { n.Close() },
		"cut off": func(n *node) { n.unready.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBed(t, mib, Options{})
			g, data := b.group("h", "g"), noise(b.rng, mib/4)
			g.write(data)
			b.nodes[1].unready.Store(false)
			lose(b.nodes[0])
			if <-g.lane.Done(); !errors.Is(g.lane.Err(), redoubt.ErrUnavailable) {
				t.Fatal(g.lane.Err())
			}
			if g.open(); g.lane.Committed() != g.head || b.trunk.Status().Gateway != b.nodes[1].addr {
				t.Errorf("committed %d, %+v", g.lane.Committed(), b.trunk.Status())
			}
			g.write(data)
		})
	}
}

func TestRefusalEndsOneLane(t *testing.T) {
	b := newBed(t, mib, Options{})
	good, bad, data := b.group("h", "good"), b.group("h", "bad"), noise(b.rng, mib/4)
	delta, seal := bad.seal(data)
	seal[0]++
	b.must(bad.lane.Send(b.ctx, delta, seal))
	if <-bad.lane.Done(); !strings.Contains(bad.lane.Err().Error(), "differ from those that h signed") || bad.safe() != 0 {
		t.Errorf("a wrong seal: %v", bad.lane.Err())
	}
	b.groups.Delete(bad.route.Group)
	if _, err := b.trunk.Open(b.ctx, bad.route); !errors.Is(err, redoubt.ErrFenced) {
		t.Errorf("a fenced group: %v", err)
	}
	if _, err := b.trunk.Open(b.ctx, Route{Warrant: []byte("?")}); !errors.Is(err, redoubt.ErrCorrupt) {
		t.Errorf("no warrant: %v", err)
	}
	lane := good.lane
	good.write(data)
	b.must(lane.Err())
}

func TestStuckGroupHoldsUpNoOther(t *testing.T) {
	b := newBed(t, 8*mib, Options{})
	stuck, other := b.group("h", "stuck"), b.group("h", "other")
	stuck.stuck.Lock()
	defer stuck.stuck.Unlock()
	held := func() (n int) {
		b.trunk.locked(func() { n = stuck.lane.s.held })
		return n
	}
	stuck.flood(noise(b.rng, 2*mib))
	b.until("a full window", func() bool { return held() >= window/8 })
	other.write(noise(b.rng, 512))
	other.write(bytes.Repeat([]byte("large"), 4*mib/5)[:3*mib])
	if n := held(); n > window/8+6*mib {
		t.Errorf("the gateway holds %d bytes", n)
	}
	stuck.lane.Close()
	b.until("an empty window", func() bool { return held() == 0 })
}

func always(rate int64) throttle.Schedule {
	return throttle.Schedule{Rules: []throttle.Rule{{Days: [7]bool{true, true, true, true, true, true, true}, Rate: rate}}}
}

func TestLimitsHoldUntilAGroupIsUrgent(t *testing.T) {
	const rate = 32 << 10
	for name, c := range map[string]struct{ relay, group int64 }{"relay's limit": {relay: rate}, "link.limit": {group: rate}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBed(t, mib, Options{Limit: always(c.relay)})
			g, began := b.group("h", "g"), time.Now()
			g.terms.Store(&Terms{Rate: c.group})
			g.flood(noise(b.rng, 8*mib)) // under the limit this outlasts the bed
			b.until("the limit", func() bool {
				s := g.lane.Status()
				return s.Sent > 3*rate && strings.Contains(s.HeldBy, name)
			})
			const unpaid = (queueDepth + 2) * 2 * 2 * blockSize
			if sent := g.lane.Status().Sent; float64(sent-unpaid) > rate*(time.Since(began)+burst).Seconds() {
				t.Errorf("%d bytes in %s", sent, time.Since(began))
			}
			b.group("h", "small").write(noise(b.rng, blockSize))
			g.terms.Store(&Terms{Rate: c.group, Urgent: true})
			b.until("the urgent delta", func() bool { return g.safe() == g.head })
		})
	}
}
