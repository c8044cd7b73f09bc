package systest

import (
	"flag"
	"fmt"
	"math"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

var relayFull = flag.Bool("relay.full", false, "twenty hosts, every point, an injected clock, a whole operating system: make relaytest, make relaybytes")

// Hosts without a route keep every point, whatever happens to their relay.
func TestRelayFaults(t *testing.T) {
	o, hosts, points := smallJournal("track"), 3, 8
	var k *clock
	if *relayFull {
		var err error
		if k, err = newClock(t); err != nil {
			t.Fatal(err)
		}
		o.BinDir, hosts, points = k.binDir, 20, math.MaxInt
	}
	f := layOffice(t, o, hosts)
	for _, h := range f.hosts {
		f.must(h.site.UseRelays(f.relays...))
	}
	for _, n := range f.site.Targets {
		text, err := os.ReadFile(n.Config())
		f.must(err)
		f.must(os.WriteFile(n.Config(), append(text, "  retention: every=7d\n"...), 0o600))
	}
	f.open(f.relays[0])
	first := map[*bed]redoubt.LSN{}
	for _, h := range f.hosts {
		first[h] = h.head().LSN
	}
	for _, fault := range []struct {
		name string
		run  func(*site.Node)
	}{
		{"killed", f.relayKilled},
		{"wiped", f.relayWiped},
		{"cut off", func(n *site.Node) { f.relayCutOff(n, k) }},
		{"full", f.relayFilled},
		{"replaced", f.relayReplaced},
	} {
		began := time.Now()
		fault.run(f.relays[0])
		f.allChange(3)
		for _, h := range f.hosts {
			h.safe()
		}
		t.Logf("%s: %.1f s", fault.name, time.Since(began).Seconds())
	}
	judged := 0
	for _, h := range f.hosts {
		judged += h.unbroken(first[h], points)
	}
	verdict(t, "%d hosts without a route; no gap, no resynchronisation; %d points hash as the model", hosts, judged)
}

func (f *office) allChange(n int) {
	f.Helper()
	for _, h := range f.hosts {
		h.change(n)
	}
}

// relayKilled: with deltas on the link, and writes while it is away.
func (f *office) relayKilled(relay *site.Node) {
	f.wan.Set(lan.Way{Rate: 256 << 10, Delay: 20 * time.Millisecond})
	f.allChange(8)
	f.nap(200)
	relay.Kill()
	f.wan.Set(lan.Way{})
	f.allChange(3)
	f.must(relay.Start())
}

// relayWiped: it loses writes that it has acknowledged, and says so.
func (f *office) relayWiped(relay *site.Node) {
	f.wan.Set(lan.Way{Cut: true})
	f.allChange(5)
	for _, h := range f.hosts {
		h.deposited(relay)
	}
	f.wipe(relay)
	f.wan.Set(lan.Way{})
	f.wait(relay, "the relay to miss its state", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		if len(st.Relays) != 1 || st.Relays[0].Lost == "" {
			return fmt.Errorf("%v", st.Relays)
		}
		return nil
	})
}

// relayCutOff: for more writes than the journals hold, and for fifty hours if there is a clock.
// The relay and a host are killed meanwhile.
func (f *office) relayCutOff(relay *site.Node, k *clock) {
	safe, moments := f.head(), map[time.Time]redoubt.Position{}
	f.wan.Set(lan.Way{Cut: true})
	for round := range 5 {
		for _, h := range f.hosts {
			h.bulk(8)
		}
		for _, h := range f.hosts {
			h.deposited(relay)
		}
		if k != nil {
			moments[k.now().Add(time.Hour)] = f.head()
			f.must(k.advance(10 * time.Hour))
		}
		if round == 3 {
			relay.Kill()
			f.must(relay.Start())
			f.restartSource()
		}
	}
	if g := f.sourceGroup(); at(g.Committed).LSN > safe.LSN || k != nil && g.GetLagSeconds() < k.ahead.Seconds() {
		f.Fatalf("the secondary has %s; the host says %v, and a lag of %.0f s", safe, g.Committed, g.GetLagSeconds())
	}
	f.wan.Set(lan.Way{})
	f.safe()
	for when, p := range moments {
		r := &adminv1.TestFailoverResponse{}
		f.must(f.site.Call(f.ctx, f.site.Targets[0], r, "failover", "test", groupName, "--at", when.UTC().Format(time.RFC3339)))
		f.judge(r.Export.Disks, p)
		f.must(f.site.Call(f.ctx, f.site.Targets[0], nil, "failover", "cleanup", groupName, r.Export.Id))
	}
}

func (b *bed) restartSource() {
	b.Helper()
	b.site.Source.Kill()
	b.must(b.site.Source.Start())
	b.serving()
	b.relay.Resume()
}

// relayFilled: the journals keep what it does not take.
func (f *office) relayFilled(relay *site.Node) {
	f.must(relay.Stop(patience))
	f.must(f.site.ConfigureRelay(relay, smallRoom))
	f.must(relay.Start())
	f.wan.Set(lan.Way{Cut: true})
	for full := false; !full; {
		for _, h := range f.hosts {
			if full = h.fills(relay); full {
				break
			}
		}
	}
	f.wan.Set(lan.Way{})
}

const smallRoom = "room: 16MiB"

// fills writes a MiB, and reports whether the relay has no room for it.
func (b *bed) fills(relay *site.Node) (full bool) {
	b.Helper()
	b.bulk(4)
	head := b.lsn()
	b.spool(relay, "take or refuse a MiB", func(s *adminv1.Spool) bool {
		full = s.Full
		return full || s.HeldLsn >= head
	})
	return full
}

// relayReplaced: by another machine, and what it held is gone with it.
func (f *office) relayReplaced(relay *site.Node) {
	f.wan.Set(lan.Way{Cut: true})
	f.allChange(3)
	f.deposited(relay)
	relay.Kill()
	f.wan.Set(lan.Way{})
	f.must(f.relays[1].Start())
	f.shipsTo(f.relays[1])
}

// A host with a route goes around a relay that is dead or stands still, and returns to it.
func TestRelayIsBypassed(t *testing.T) {
	f := layOffice(t, site.Options{}, 1)
	relay := f.relays[0]
	f.route(0, true)
	f.open(relay)
	first := f.head().LSN
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		f.shipsTo(relay)
		stop := f.background()
		f.grow(50)
		f.must(relay.Signal(sig))
		f.grow(50)
		f.must(stop())
		f.safe()
		if sig == syscall.SIGSTOP {
			f.must(relay.Signal(syscall.SIGCONT)) // with deltas that are out of date
		} else {
			relay.Kill()
			f.must(relay.Start())
		}
	}
	f.change(20)
	f.unbroken(first, 10)
}
