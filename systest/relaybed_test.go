package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// office is a primary site of several hosts and two relays, with one link to the secondary.
// As a cycle it is its first host.
type office struct {
	*cycle
	wan    *lan.Link
	hosts  []*bed // each with a group and a model of its own
	relays []*site.Node
}

// officeDisk is the one disk of each host.
var officeDisk = redoubt.Disk{ID: 1, Name: "a", Size: 3 << 20}

// layOffice prepares hosts that name the first relay and have no route, and starts nothing.
func layOffice(t *testing.T, o site.Options, hosts int) *office {
	t.Helper()
	net := newLAN(t, &o, 1500, hosts-1+2)
	f := &office{cycle: &cycle{net: net, bed: layBed(t, o, oracle.DefaultMix(), officeDisk), epoch: 1}}
	var err error
	f.wan, err = net.Link(1, len(f.site.Targets))
	f.must(err)
	f.hosts = []*bed{f.bed}
	for len(f.hosts) < hosts {
		f.hosts = append(f.hosts, f.furtherHost(len(f.hosts)+1))
	}
	for _, name := range []string{"relay1", "relay2"} {
		n, err := f.site.NewRelay(f.ctx, name, "room: 4GiB")
		f.must(err)
		f.watch(n)
		f.relays = append(f.relays, n)
	}
	for i, h := range f.hosts {
		f.must(h.site.UseRelays(f.relays[0]))
		f.route(i, false)
	}
	return f
}

// furtherHost prepares the bed of another host, which shares the secondary site.
func (f *office) furtherHost(number int) *bed {
	name, seed := fmt.Sprintf("s%d", number), f.seed+uint64(number)
	its := *f.site
	h := &bed{T: f.T, ctx: f.ctx, dir: filepath.Join(f.dir, name), seed: seed, rng: f.rng, site: &its, disks: f.disks,
		work: oracle.NewWorkload(seed, f.disks, oracle.DefaultMix())}
	image := filepath.Join(h.dir, officeDisk.Name)
	its.Group, its.Disks = name, []site.Disk{{Name: officeDisk.Name, Path: image}}
	var err error
	its.Source, err = f.site.NewSource(f.ctx, name, its.Disks...)
	f.must(err)
	f.watch(its.Source)
	f.must(errors.Join(site.MakeRaw(image, int64(officeDisk.Size), seed), site.CopyFile(f.ctx, image, image+".base")))
	h.model, err = oracle.New(filepath.Join(h.dir, "model"), []oracle.Disk{{Disk: officeDisk, Base: image + ".base"}})
	f.must(err)
	f.Cleanup(func() { h.model.Close() })
	h.state, err = h.model.State()
	f.must(err)
	return h
}

// watch ends a daemon with the test, and shows its log if that failed.
func (f *office) watch(n *site.Node) {
	f.Cleanup(func() {
		n.Kill()
		if f.Failed() {
			f.Logf("---- %s\n%s", n.Name, n.LogTail(20))
		}
	})
}

// open starts the secondary, these relays and the hosts, and waits for the first copies.
func (f *office) open(relays ...*site.Node) {
	f.Helper()
	f.startAll(relays...)
	for _, h := range f.hosts {
		h.serve(h.copied())
	}
}

func (f *office) startAll(relays ...*site.Node) {
	f.Helper()
	f.startTargets()
	for _, n := range relays {
		f.must(n.Start())
		f.wait(n, n.Name, func(*adminv1.GetStatusResponse, *adminv1.Group) error { return nil })
	}
	for _, h := range f.hosts {
		f.must(h.site.Source.Start())
	}
}

// route gives host i a way of its own to the secondary, or takes it away: its packets vanish.
func (f *office) route(i int, has bool) {
	if i > 0 {
		i += len(f.site.Targets)
	}
	for k := range f.site.Targets {
		f.net.Both(i, k+1, lan.Way{Cut: !has})
	}
}

// wipe kills a relay and starts it without its data.
func (f *office) wipe(relay *site.Node) {
	f.Helper()
	relay.Kill()
	f.must(os.RemoveAll(filepath.Join(relay.Dir, "data")))
	f.must(relay.Start())
}
