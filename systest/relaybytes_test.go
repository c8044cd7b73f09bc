package systest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// onLink returns the bytes that have crossed the link in both directions, by the nodes' kernels.
func (f *office) onLink() uint64 {
	f.Helper()
	c, err := f.wan.Count()
	f.must(err)
	return c.Received + c.Sent
}

// bothWays runs fn on a site whose hosts ship by themselves, and on one that has a relay.
func bothWays(t *testing.T, hosts int, fn func(f *office, relays ...*site.Node)) {
	for relays, name := range []string{"direct", "relay"} {
		if !t.Run(name, func(t *testing.T) {
			f := layOffice(t, site.Options{}, hosts)
			for i, h := range f.hosts {
				f.must(h.site.UseRelays(f.relays[:relays]...))
				f.route(i, relays == 0)
			}
			fn(f, f.relays[:relays]...)
		}) {
			t.FailNow()
		}
	}
}

// The first copy of clones costs at most a third through a relay. Each clone has a fiftieth of its
// disk in a file of its own, which does not shrink.
func TestRelayBytesOfClones(t *testing.T) {
	b := &bed{T: t, ctx: accepting(t), dir: t.TempDir()}
	hosts, size, tree := 8, int64(16<<20), strings.TrimSpace(tool(b, "go", "list", "-f", "{{.Dir}}", "net"))
	if *relayFull {
		hosts, size, tree = 20, 256<<20, filepath.Join(b.dir, "debian")
		tool(b, "mmdebstrap", "--variant=minbase", "bookworm", tree)
	}
	golden := filepath.Join(b.dir, "golden")
	b.must(site.MakeExt4(b.ctx, golden, tree, size))
	var sent []uint64
	bothWays(t, hosts, func(f *office, relays ...*site.Node) {
		for _, h := range f.hosts {
			own, image := filepath.Join(h.dir, "own"), h.site.Disks[0].Path
			f.must(errors.Join(site.MakeRaw(own, size/50, h.seed), site.CopyFile(f.ctx, golden, image)))
			tool(h, "debugfs", "-w", "-R", "write "+own+" own", image)
		}
		f.wan.Set(lan.Way{Rate: 50 << 20}) // on a faster one hosts would compress less than they can
		f.startAll(relays...)
		for _, h := range f.hosts {
			_, err := h.site.Wait(f.ctx, h.site.Source, 20*time.Minute, "the first copy", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
				if g.GetState() != "Protected" {
					return fmt.Errorf("%v", g.GetCopy())
				}
				return nil
			})
			f.must(err)
		}
		sent = append(sent, f.onLink())
		for _, h := range f.hosts {
			h.sameAsImage()
		}
	})
	if sent[1] > sent[0]/3 {
		t.Error("more than a third")
	}
	verdict(t, "%d clones: %d bytes direct, %d through the relay: %.3f", hosts, sent[0], sent[1], float64(sent[1])/float64(sent[0]))
}

// sameAsImage compares the newest point of a disk that was not written with its image.
func (b *bed) sameAsImage() {
	b.Helper()
	r := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, b.site.Targets[0], r, "failover", "test", b.site.Group))
	x := r.Export.Disks[0]
	tool(b, "qemu-img", "compare", "--image-opts", "driver=file,locking=off,filename="+b.site.Disks[0].Path,
		"driver=nbd,server.type=unix,server.path="+x.Socket+",export="+x.Export)
	b.must(b.site.Call(b.ctx, b.site.Targets[0], nil, "failover", "cleanup", b.site.Group, r.Export.Id))
}

// A steady load costs no more through a relay, also if nothing of it shrinks or repeats. How writes
// fall into deltas depends on the machine's pace, so it is no part of `make test`.
func TestRelayBytesOfSteadyLoad(t *testing.T) {
	if !*relayFull {
		t.Skip("a measurement: make relaybytes")
	}
	program, err := os.ReadFile(filepath.Join(binDir, "redoubtd"))
	if err != nil {
		t.Fatal(err)
	}
	loads := []struct {
		name string
		steadyLoad
	}{
		{"random bytes, 4 KiB x 50/s", steadyLoad{size: 4 << 10, every: 20 * time.Millisecond}},
		{"random bytes, 64 KiB x 4/s", steadyLoad{size: 64 << 10, every: 250 * time.Millisecond}},
		{"random bytes, 4 KiB x 1/s", steadyLoad{size: 4 << 10, every: time.Second}},
		{"pieces of a program, 16 KiB x 10/s", steadyLoad{size: 16 << 10, every: 100 * time.Millisecond, from: program}},
	}
	sent := make([][]uint64, len(loads))
	bothWays(t, 20, func(f *office, relays ...*site.Node) {
		f.open(relays...)
		f.wan.Set(lan.Way{Rate: 12 << 20, Delay: 5 * time.Millisecond})
		for i, l := range loads {
			before := f.onLink()
			f.must(<-l.start(f.hosts, 15*time.Second))
			for _, h := range f.hosts {
				h.committed(redoubt.LSN(h.lsn()))
			}
			sent[i] = append(sent[i], f.onLink()-before)
		}
	})
	for i, l := range loads {
		direct, relayed := sent[i][0], sent[i][1]
		if relayed > direct {
			t.Errorf("%s: more than without the relay", l.name)
		}
		verdict(t, "20 hosts, each %s: %d bytes direct, %d through the relay: %.3f", l.name, direct, relayed, float64(relayed)/float64(direct))
	}
}

// steadyLoad is writes at a fixed pace, past the model.
type steadyLoad struct {
	size  int
	every time.Duration
	from  []byte // what is written are pieces of this; nil: random bytes
}

// start runs it at each host, out of step with the others.
func (l steadyLoad) start(hosts []*bed, lasts time.Duration) <-chan error {
	var wg sync.WaitGroup
	errs, done := make([]error, len(hosts)), make(chan error, 1)
	for i, h := range hosts {
		x, seed := h.source(officeDisk.Name), h.rng.Uint64()
		wg.Go(func() { errs[i] = l.write(h.ctx, x, seed, int(lasts/l.every)) })
	}
	go func() { wg.Wait(); done <- errors.Join(errs...) }()
	return done
}

func (l steadyLoad) write(ctx context.Context, x *adminv1.Disk, seed uint64, n int) error {
	c, err := oracle.Dial(ctx, x.Socket, x.Export)
	if err != nil {
		return err
	}
	defer c.Close()
	src, buf := rand.NewChaCha8(seedKey(seed)), make([]byte, l.size)
	rng := rand.New(src)
	next := time.Now().Add(time.Duration(rng.Int64N(int64(l.every))))
	for ; n > 0 && err == nil; n-- {
		time.Sleep(time.Until(next))
		next = next.Add(l.every)
		if l.from == nil {
			src.Read(buf)
		} else {
			copy(buf, l.from[rng.IntN(len(l.from)-l.size):])
		}
		err = c.Write(buf, uint64(rng.IntN(int(c.Size())/l.size)*l.size), false)
	}
	return err
}
