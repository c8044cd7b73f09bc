package systest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

const numberedBlocks = 256

// numberedWriter writes rising numbers around its own part of disk a, on a connection that it never renews.
type numberedWriter struct {
	part    uint64
	flushes bool
	client  *nbdclient.Client
	stop    atomic.Bool
	acked   atomic.Uint64 // the last number that was acknowledged, and flushed if it flushes
	longest atomic.Int64  // the longest time for one write
	done    chan struct{}

	// Valid after done:
	err      error
	lastSent time.Time // of the last acknowledged write
}

func (w *numberedWriter) offset(n uint64) uint64 {
	return (w.part*numberedBlocks + n%numberedBlocks) * 4096
}

func numberedBlock(n uint64) []byte { return bytes.Repeat(binary.BigEndian.AppendUint64(nil, n), 512) }

func (w *numberedWriter) run() {
	defer close(w.done)
	for ; !w.stop.Load(); time.Sleep(5 * time.Millisecond) {
		n, sent := w.acked.Load()+1, time.Now()
		if w.err = w.client.WriteAt(numberedBlock(n), w.offset(n)); w.err == nil && w.flushes {
			w.err = w.client.Sync()
		}
		if w.err != nil {
			return
		}
		w.lastSent = sent
		w.longest.Store(max(w.longest.Load(), int64(time.Since(sent))))
		w.acked.Store(n)
	}
}

// productionBed is a group that runs at a site of three nodes, with flushes stored on the site.
type productionBed struct {
	*abroad
	writers []*numberedWriter
}

func newProductionBed(t *testing.T, o site.Options) *productionBed {
	o.SiteFlush = true
	b := newBedOf(t, o)
	b.failover(b.site.Targets[0], b.safe())
	return &productionBed{abroad: &abroad{bed: b, prod: b.site.Targets[0]}}
}

// connect uses the production socket of a node, whether or not that node serves the disks.
func (b *productionBed) connect(n *site.Node) (c *nbdclient.Client) {
	b.Helper()
	b.until(func() bool {
		c, _ = nbdclient.Dial(b.ctx, nbdclient.Options{Socket: filepath.Join(filepath.Dir(n.AdminSocket()), "export", groupName+".sock"), Export: "a@"})
		return c != nil
	})
	b.Cleanup(func() { c.Close() })
	return c
}

// startWriters starts one that flushes on each of the nodes, and one that does not on the first.
func (b *productionBed) startWriters(nodes ...*site.Node) {
	var first uint64
	for _, w := range b.writers {
		first = max(first, w.acked.Load()+2)
	}
	b.writers = nil
	for i, n := range append(slices.Clone(nodes), nodes[0]) {
		w := &numberedWriter{part: uint64(i), flushes: i < len(nodes), client: b.connect(n), done: make(chan struct{})}
		for k := range uint64(numberedBlocks) {
			b.must(w.client.WriteAt(numberedBlock(first+k), w.offset(first+k)))
		}
		w.acked.Store(first + numberedBlocks - 1)
		b.writers = append(b.writers, w)
		go w.run()
	}
	b.awaitWrites()
}

// awaitWrites waits until each writer has made some more writes.
func (b *productionBed) awaitWrites() {
	b.Helper()
	for _, w := range b.writers {
		until := w.acked.Load() + 3 + b.rng.Uint64N(10)
		b.until(func() bool {
			select {
			case <-w.done:
				b.Fatalf("writer %d failed: %v", w.part, w.err)
			default:
			}
			return w.acked.Load() >= until
		})
	}
}

func (b *productionBed) stopWriters() {
	for _, w := range b.writers {
		w.stop.Store(true)
		<-w.done
		b.must(errors.Join(w.err, w.client.Close()))
	}
}

// checkWrites fails unless each block has the last number that was acknowledged for it, or a later one.
func (b *productionBed) checkWrites(c *nbdclient.Client, unflushedToo bool) {
	b.Helper()
	got := make([]byte, 4096)
	for _, w := range b.writers {
		for last, i := w.acked.Load(), uint64(0); i < numberedBlocks && (w.flushes || unflushedToo); i++ {
			b.must(c.ReadAt(got, w.offset(last-i)))
			n := binary.BigEndian.Uint64(got)
			if n < last-i || n > w.acked.Load()+1 || !bytes.Equal(got, numberedBlock(n)) {
				b.Fatalf("writer %d: write %d of %d was acknowledged, but its block has %d", w.part, last-i, last, n)
			}
		}
	}
}

// awaitStandby waits until the site can lose the serving node, and returns the standby.
func (b *productionBed) awaitStandby() *site.Node {
	b.Helper()
	g := b.wait(b.prod, "a standby and full redundancy", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if p := g.GetProduction(); p.GetNode() != b.prod.Name || p.GetStandby() == "" || g.GetRedundancy().GetDegradedSegments() > 0 {
			return fmt.Errorf("%v, %v", p, g.GetRedundancy())
		}
		return nil
	})
	n, err := b.site.Node(g.Production.Standby)
	b.must(err)
	return n
}

// awaitTakeover waits until another node serves the disks, and connects to it.
func (b *productionBed) awaitTakeover(witness *site.Node) *nbdclient.Client {
	b.Helper()
	g := b.wait(witness, "the takeover", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if p := g.GetProduction(); p.GetNode() == "" || p.GetNode() == b.prod.Name {
			return fmt.Errorf("%v, %v", p, g.GetHealth())
		}
		return nil
	})
	var err error
	b.prod, err = b.site.Node(g.Production.Node)
	b.must(err)
	return b.connect(b.prod)
}

func (b *productionBed) otherNodes() []*site.Node {
	return slices.DeleteFunc(slices.Clone(b.site.Targets), func(n *site.Node) bool { return n == b.prod })
}

func TestProductionMovesUnderLoad(t *testing.T) {
	b := newProductionBed(t, site.Options{})
	b.startWriters(b.site.Targets...)
	moves := sized(20, 6)
	for i := range moves {
		if i == moves/2 {
			b.reversed()
		}
		to := b.otherNodes()[b.rng.IntN(2)]
		var moved adminv1.MoveProductionResponse
		b.must(b.site.Call(b.ctx, b.site.Targets[i%3], &moved, "failover", "move", groupName, "--to", to.Name))
		if moved.From != b.prod.Name {
			t.Fatalf("moved from %s, want %s", moved.From, b.prod.Name)
		}
		b.prod = to
		b.awaitWrites()
		c := b.connect(to)
		b.checkWrites(c, true)
		b.must(c.Close())
		var longest int64
		for _, w := range b.writers {
			longest = max(longest, w.longest.Swap(0))
		}
		t.Logf("move to %s: reported pause %d ms, longest write %d ms", to.Name, moved.PausedMs, time.Duration(longest).Milliseconds())
	}
	b.stopWriters()

	// A node that is stopped in an orderly way loses nothing, so clients elsewhere only wait.
	b.startWriters(b.otherNodes()...)
	standby, stopped := b.awaitStandby(), b.prod
	b.must(stopped.Stop(patience))
	c := b.awaitTakeover(standby)
	b.awaitWrites()
	b.stopWriters()
	b.checkWrites(c, true)
	b.must(errors.Join(c.Close(), stopped.Start()))
	b.until(func() bool { // Writes that seemed lost would stay there as a branch.
		left, err := filepath.Glob(filepath.Join(stopped.Dir, "data", "exports", groupName, "*"))
		return err == nil && len(left) == 0
	})

	want := b.hash(b.served(b.prod))
	b.must(b.site.Call(b.ctx, b.prod, nil, "failback", groupName))
	if b.hash(b.served(b.site.Source)) != want {
		t.Error("after the failback, the host's disk differs from production")
	}
}

func TestProductionSurvivesItsNode(t *testing.T) {
	var o site.Options
	network := newLAN(t, &o, 9000, 0)
	b := newProductionBed(t, o)
	b.site.Source.Kill()
	faults := []struct {
		name       string
		begin, end func(*site.Node)
	}{
		{"killed", (*site.Node).Kill, func(n *site.Node) { b.must(n.Start()) }},
		{"frozen", func(n *site.Node) { b.must(n.Signal(syscall.SIGSTOP)) }, func(n *site.Node) { b.must(n.Signal(syscall.SIGCONT)) }},
		{"cut off", func(n *site.Node) {
			for _, other := range b.otherNodes() {
				network.Both(1+slices.Index(b.site.Targets, n), 1+slices.Index(b.site.Targets, other), lan.Way{Cut: true})
			}
		}, func(*site.Node) { network.Heal() }},
	}
	for i := range sized(21, 3) {
		fault, old := faults[i%3], b.prod
		if i == 2 {
			b.must(b.site.Call(b.ctx, b.prod, nil, "failover", "commit", groupName))
		}
		b.startWriters(append([]*site.Node{old}, b.otherNodes()...)...)
		standby := b.awaitStandby()
		began := time.Now()
		fault.begin(old)
		c := b.awaitTakeover(standby)
		b.must(c.WriteAt(numberedBlock(0), uint64(len(b.writers))*numberedBlocks*4096))
		reopened := time.Now()
		b.must(c.Sync())
		t.Logf("%s %s: %s flushed a write after %d ms", old.Name, fault.name, b.prod.Name, time.Since(began).Milliseconds())
		b.checkWrites(c, false)
		fault.end(old)
		for _, w := range b.writers {
			select {
			case <-w.done:
			case <-time.After(patience):
				t.Fatalf("writer %d was not told of the takeover", w.part)
			}
			if w.lastSent.After(reopened) {
				t.Fatalf("writer %d got an acknowledgement for a write that it sent after %s had taken over", w.part, b.prod.Name)
			}
		}
		b.checkWrites(c, false)
		b.must(c.Close())
		b.until(func() bool { // The old node disconnects new clients too, until its catalog has the takeover.
			c := b.connect(old)
			defer c.Close()
			return c.ReadAt(make([]byte, 4096), 0) == nil
		})
	}
}
