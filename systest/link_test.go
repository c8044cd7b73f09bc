package systest

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

var linkMinute = flag.Bool("link.minute", false, "count for a minute, and demand that a limit is reached within 5 %, too: make linklimit")

// linkRate is the limit of these tests, in bytes a second.
const linkRate = 512 << 10

// heldBack waits until a node says that a limit holds the group back.
func (b *bed) heldBack(n *site.Node, by string) {
	b.Helper()
	b.wait(n, n.Name+" to name "+by, func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		for _, g := range st.Groups {
			if strings.Contains(g.GetDelays().GetLimit(), by) {
				return nil
			}
		}
		return fmt.Errorf("%v", st.Groups)
	})
}

// keepsLimit counts what the kernels of hosts send while meanwhile runs, and then until that is
// what the limit allows in 10 s. A slow machine only takes longer. Without meanwhile, and with
// -link.minute, it is a minute, and the limit must be reached.
func (b *bed) keepsLimit(what string, meanwhile func(), hosts ...*lan.Host) {
	b.Helper()
	b.keepsLimitOf(what, meanwhile, func() (n uint64) {
		for _, h := range hosts {
			n += b.counted(h).Sent
		}
		return n
	})
}

func (b *bed) keepsLimitOf(what string, meanwhile func(), sent func() uint64) {
	b.Helper()
	began, before, both := time.Now(), sent(), *linkMinute && meanwhile == nil
	if both {
		time.Sleep(time.Minute)
	} else if meanwhile != nil {
		meanwhile()
	}
	b.until(func() bool { time.Sleep(200 * time.Millisecond); return sent()-before >= 10*linkRate })
	bytes := sent() - before
	took := time.Since(began)
	part := float64(bytes) / took.Seconds() / linkRate
	verdict(b.T, "%s: the kernel counted %d bytes in %.1f s, %.1f %% of the limit", what, bytes, took.Seconds(), 100*part)
	if part > 1.05 || both && part < 0.95 {
		b.Errorf("%s: more than 5 %% off the limit", what)
	}
}

// fromStart is keepsLimit since before the hosts shipped anything, so that nothing waits in a
// socket's buffer when the count begins; with -link.minute a steady minute follows.
func (b *bed) fromStart(what string, start func(), hosts ...*lan.Host) {
	b.Helper()
	b.keepsLimit(what+", from the start", start, hosts...)
	if *linkMinute {
		b.keepsLimit(what, nil, hosts...)
	}
}

func TestLimitOfAGroup(t *testing.T) {
	o := site.Options{}
	host := newLAN(t, &o, 1500, 0).Host(atSource)
	b := layBed(t, o, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 96 << 20})
	b.groupSays(fmt.Sprintf(`link: {limit: "%s unlimited, 512KiB"}`, time.Now().UTC().AddDate(0, 0, 3).Weekday()))
	b.startTargets()
	b.fromStart("one group", func() { b.must(b.site.Source.Start()) }, host)
	for _, n := range b.site.Nodes() {
		b.heldBack(n, "link.limit of 512 KiB/s")
	}
}

func (b *bed) startTargets() {
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.link("list")
}

// link runs redoubt link at the secondary, as soon as that has a leader.
func (b *bed) link(args ...string) {
	b.Helper()
	b.until(func() bool {
		time.Sleep(50 * time.Millisecond)
		n, err := b.site.AnyTarget()
		return err == nil && b.site.Call(b.ctx, n, nil, append([]string{"link"}, args...)...) == nil
	})
}

// furtherSource prepares another host with a group of its own name and one disk.
func (b *bed) furtherSource(name string, size int64) *site.Node {
	image := filepath.Join(b.dir, name+".img")
	b.must(site.MakeRaw(image, size, b.seed))
	n, err := b.site.NewSource(b.ctx, name, site.Disk{Name: "a", Path: image})
	b.must(err)
	b.Cleanup(n.Kill)
	return n
}

// Two busy hosts and an idle one keep one limit, also when the leader dies and a host is restarted.
func TestLimitOfASite(t *testing.T) {
	o := site.Options{}
	net := newLAN(t, &o, 1500, 2)
	hosts := []*lan.Host{net.Host(atSource), net.Host(4), net.Host(5)}
	b := layBed(t, o, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 144 << 20})
	busy, idle := b.furtherSource("busy", 72<<20), b.furtherSource("idle", 12<<10)
	b.startTargets()
	b.link("set", "wan", "512KiB")
	b.link("set", "elsewhere", "1GiB", "--label", "site=elsewhere")
	b.refusal(b.site.Targets[0], "wan already selects the same hosts", "link", "set", "twin", "1MiB")
	b.refusal(b.site.Targets[0], "expected a rate", "link", "set", "wan", "10Mbit")
	b.fromStart("three hosts", func() {
		for _, n := range []*site.Node{b.site.Source, busy, idle} {
			b.must(n.Start())
		}
		b.until(func() bool {
			time.Sleep(200 * time.Millisecond)
			return min(b.counted(hosts[0]).Sent, b.counted(hosts[1]).Sent) > 8*linkRate
		})
	}, hosts...)
	b.heldBack(b.site.Targets[0], "link wan (512 KiB/s)")
	b.site.Source.Kill()
	busy.Kill()
	st, _, err := b.site.Status(b.ctx, b.site.Targets[0])
	b.must(err)
	b.fromStart("one busy host, restarted, without the leader", func() {
		for _, x := range st.Cluster {
			if n, err := b.site.Node(x.Id); err == nil && x.Leader {
				n.Kill()
			}
		}
		b.must(b.site.Source.Start())
	}, hosts...)
	b.link("delete", "wan")
	b.inStateAt(b.site.Source, "Protected")
}

// A limit that comes later reaches a stream that runs. While one delta takes a quarter of a
// minute the secondary hears how far the source is, and a planned failover does not wait the
// hour that the rest would take.
func TestLowLimitAndPlannedFailover(t *testing.T) {
	b := newBedWith(t, site.Options{}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 12 << 20})
	n := b.site.Targets[0]
	b.link("set", "others", "1GiB")
	b.link("set", "wan", "16KiB", "--label", "site=far")
	b.must(b.site.Call(b.ctx, n, nil, "host", "label", b.site.Source.Name, "site=far"))
	b.backlog(n, "link wan")
	r := &adminv1.PlannedFailoverResponse{}
	b.must(b.site.Call(b.ctx, n, r, "failover", "planned", groupName))
	b.judgePoint(n, b.head())
	b.fenced()
}

// The copy's end is shipped before the writes that were made during it, which the first point needs.
func TestLowLimitAndTheFirstPoint(t *testing.T) {
	b := layBed(t, site.Options{}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 12 << 20})
	b.must(errors.Join(os.Truncate(b.site.Disks[0].Path, 0), os.Truncate(b.site.Disks[0].Path, 12<<20)))
	b.groupSays("link: {limit: 16KiB}")
	b.must(b.site.Source.Start())
	b.inStateAt(b.site.Source, "InitialSync")
	b.until(func() bool { return b.sourceGroup().GetHead().GetLsn() > 0 }) // the copy of nothing is announced
	rng, buf := rand.NewChaCha8(seedKey(b.seed)), make([]byte, 256<<10)
	for x := b.source("a"); b.lsn() < 40; b.put(x, buf, 0) {
		rng.Read(buf)
	}
	b.startTargets()
	b.until(func() bool { return b.sourceGroup().GetCopy().GetComplete() })
	for _, n := range b.site.Nodes() {
		b.healthSays(n, "copying", "no recovery point")
	}
	b.noPoint(b.site.Targets[0], "latest")
}

// Under a low limit the lease is granted, and the fence falls.
func TestLowLimitAndFence(t *testing.T) {
	b := newBedWith(t, site.Options{}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 12 << 20})
	n, safe := b.site.Targets[0], b.head()
	restart := func(line string) {
		b.must(b.site.Source.Stop(patience))
		b.groupSays(line)
		b.must(b.site.Source.Start())
		b.writable(1)
	}
	restart("link: {limit: 16KiB}")
	b.backlog(n, "link.limit")
	restart("lease: 1m")
	b.heldBack(b.site.Source, "link.limit")
	b.failover(n, safe)
	b.inStateAt(b.site.Source, "Fenced")
}

// backlog writes until a limit holds the group back, then 48 MiB more, and waits until n knows of them.
func (b *bed) backlog(n *site.Node, by string) {
	b.Helper()
	c, rng, buf := b.clients()[1], rand.NewChaCha8(seedKey(b.seed)), make([]byte, 256<<10)
	write := func() {
		rng.Read(buf)
		b.must(c.Write(buf, rng.Uint64()%32*uint64(len(buf)), false))
	}
	b.until(func() bool {
		write()
		time.Sleep(100 * time.Millisecond)
		return strings.Contains(b.sourceGroup().GetDelays().GetLimit(), by)
	})
	for range 192 {
		write()
	}
	b.heldBack(n, by)
	b.wait(n, "a heartbeat", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if head := uint64(b.head().LSN); g.GetHead().GetLsn() != head || g.GetCommitted().GetLsn() == head || !g.GetLink().GetConnected() {
			return fmt.Errorf("head %v, committed %v, link %v", g.GetHead(), g.GetCommitted(), g.GetLink())
		}
		return nil
	})
}
