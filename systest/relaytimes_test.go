package systest

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// These tests measure, and decide nothing.
var relayTimes = flag.Bool("relay.times", false, "measure lag and write downtime through a relay: make bench-relay")

// thinLink has 4 MiB/s, and a round trip of 20 ms.
var thinLink = lan.Way{Rate: 4 << 20, Delay: 10 * time.Millisecond}

// Twenty hosts write random bytes at half of the link's rate; then one has a backlog, too.
func TestRelayTimeOfLag(t *testing.T) {
	if !*relayTimes {
		t.Skip("a measurement: make bench-relay")
	}
	const hosts, size = 20, 16 << 10
	load := steadyLoad{size: size, every: time.Second * hosts * size / time.Duration(thinLink.Rate/2)}
	bothWays(t, hosts, func(f *office, relays ...*site.Node) {
		f.open(relays...)
		f.wan.Set(thinLink)
		verdict(f.T, "lag, median (maximum): %s", spread(f.lagUnder(load, f.hosts, 30*time.Second)))
		f.bulk(256)
		verdict(f.T, "of the others, while one catches up 64 MiB: %s", spread(f.lagUnder(load, f.hosts[1:], 15*time.Second)))
	})
}

// lagUnder asks the hosts in turn for their lag, while a load runs.
func (f *office) lagUnder(load steadyLoad, hosts []*bed, lasts time.Duration) (lags []time.Duration) {
	done := load.start(hosts, lasts)
	for {
		select {
		case err := <-done:
			f.must(err)
			return lags
		case <-time.After(50 * time.Millisecond):
			g := hosts[len(lags)%len(hosts)].sourceGroup()
			lags = append(lags, time.Duration(g.GetLagSeconds()*float64(time.Second)))
		}
	}
}

// A client's pause in a planned failover, with and without the relay in turn.
func TestRelayTimeOfPlannedFailover(t *testing.T) {
	if !*relayTimes {
		t.Skip("a measurement: make bench-relay")
	}
	f := layOffice(t, site.Options{}, 1)
	f.open(f.relays[0])
	f.wan.Set(thinLink)
	c := &crashBed{bed: f.bed, epoch: 1, prod: f.site.Targets[1]}
	var pauses [2][]time.Duration
	var growth []time.Duration
	for round := range rounds(9) {
		for relays := range pauses {
			f.must(f.site.UseRelays(f.relays[:relays]...))
			f.route(0, relays == 0)
			f.restartSource()
			c.up()
			if relays > 0 {
				f.shipsTo(f.relays[0])
			}
			pause, _, _ := c.measured(20 * time.Millisecond)
			pauses[relays] = append(pauses[relays], pause)
		}
		growth = append(growth, pauses[1][round]-pauses[0][round])
	}
	verdict(t, "write downtime, median (maximum): direct %s, relay %s; it grows by %s, at least by %d ms",
		spread(pauses[0]), spread(pauses[1]), spread(growth), slices.Min(growth).Milliseconds())
}
