package systest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// Each kind of limit holds on the link, as the kernels count it.
func TestLimitOfARelayedGroup(t *testing.T) {
	for _, c := range []struct {
		name string
		set  func(b *bed, relay *site.Node)
	}{
		{"link wan", func(b *bed, _ *site.Node) { b.link("set", "wan", "512KiB") }},
		{"link.limit", func(b *bed, _ *site.Node) { b.groupSays("link: {limit: 512KiB}") }},
		{"relay's limit", func(b *bed, n *site.Node) { b.must(b.site.ConfigureRelay(n, "room: 1GiB", "limit: 512KiB")) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.name != "link wan" && !*linkMinute {
				t.Skip("not applicable: package trunk tests it; with the kernel's count: make linklimit")
			}
			o := site.Options{}
			net := newLAN(t, &o, 1500, 1)
			b := layBed(t, o, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 96 << 20})
			wan, err := net.Link(1, len(b.site.Targets))
			b.must(err)
			relay, err := b.site.NewRelay(b.ctx, "relay", "room: 1GiB")
			b.must(err)
			b.Cleanup(relay.Kill)
			b.must(b.site.UseRelays(relay))
			(&office{cycle: &cycle{net: net, bed: b}}).route(0, false)
			b.startTargets()
			c.set(b, relay)
			b.must(relay.Start())
			sent := func() uint64 {
				n, err := wan.Count()
				b.must(err)
				return n.Received
			}
			b.keepsLimitOf(c.name+", from the start", func() { b.must(b.site.Source.Start()) }, sent)
			if *linkMinute {
				b.keepsLimitOf(c.name, nil, sent)
			}
			b.heldBack(b.site.Targets[0], c.name)
			if b.gateway(nil) == nil {
				t.Error("the relay has delivered nothing")
			}
		})
	}
}

// gateway returns a node through which a relay has delivered, if there is one beside but.
func (b *bed) gateway(but *site.Node) *site.Node {
	for _, n := range b.site.Targets {
		if rings, _ := os.ReadDir(filepath.Join(n.Dir, "data", "gateway")); len(rings) > 0 && n != but {
			return n
		}
	}
	return nil
}

func TestRelayLosesItsGateway(t *testing.T) {
	f := layOffice(t, site.Options{}, 1)
	f.open(f.relays[0])
	f.until(func() bool { // the first copy may have gone through the tunnel
		f.change(5)
		f.safe()
		return f.gateway(nil) != nil
	})
	dead := f.gateway(nil)
	f.change(20)
	dead.Kill()
	f.until(func() bool {
		f.change(5)
		f.safe()
		return f.gateway(dead) != nil
	})
	f.judgePoint(f.gateway(dead), f.head())
}
