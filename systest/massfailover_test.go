package systest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// follower writes to a group wherever that is served, and repeats each write until it is flushed.
type follower struct {
	image   []byte
	sockets []string     // the host's first
	burst   atomic.Int32 // writes of 1 MiB that are to follow without a pause
	host    atomic.Int64 // when the host last took a write, in Unix nanoseconds
	site    atomic.Int64 // the same for the secondary site
	first   atomic.Int64 // when that first took one
}

func (f *follower) run(ctx context.Context, seed uint64) error {
	rng, src := rand.New(rand.NewPCG(seed, 1)), rand.NewChaCha8(seedKey(seed))
	var c *oracle.Client
	for at := 0; ctx.Err() == nil; {
		n, flush := 8<<10, true
		if f.burst.Load() > 0 {
			n, flush = 1<<20, f.burst.Load() == 1
		}
		off := rng.IntN((len(f.image)-n)/4096+1) * 4096
		_, _ = src.Read(f.image[off:][:n]) // It cannot fail.
		for deadline := time.Now().Add(catchUp); ; time.Sleep(20 * time.Millisecond) {
			var err error
			if c == nil {
				c, err = oracle.Dial(context.WithoutCancel(ctx), f.sockets[at], "a@")
			}
			if err == nil {
				if err = c.Write(f.image[off:][:n], uint64(off), flush); err == nil {
					break
				}
				_ = c.Close() // It has failed already.
			}
			if c, at = nil, (at+1)%len(f.sockets); n > 8<<10 || time.Now().After(deadline) {
				return err
			}
		}
		if now := time.Now().UnixNano(); at == 0 {
			f.host.Store(now)
		} else {
			f.site.Store(now)
			f.first.CompareAndSwap(0, now)
		}
		if n > 8<<10 {
			f.burst.Add(-1)
		} else {
			time.Sleep(250 * time.Millisecond)
		}
	}
	return c.Close()
}

// Groups of mixed sizes fail over by one plan while they are written to, lose a node, and fail back.
func TestMassFailover(t *testing.T) {
	b := &groupBed{bed: &bed{T: t, ctx: accepting(t), seed: newSeed(t)}, n: sized(50, 12)}
	t.Logf("seed %d (-judge.seed)", b.seed)
	var err error
	b.dir, err = os.MkdirTemp("", "mf")
	b.must(err)
	t.Cleanup(func() { os.RemoveAll(b.dir) })
	var groups, names []string
	followers, src := make([]*follower, b.n), rand.NewChaCha8(seedKey(b.seed))
	for i := range followers {
		followers[i] = &follower{image: make([]byte, max(2, sized(512, 24)/(i+1))<<20)}
		_, _ = src.Read(followers[i].image[:len(followers[i].image)/2])
		path := filepath.Join(b.dir, fmt.Sprint("image", i))
		b.must(os.WriteFile(path, followers[i].image, 0o600))
		groups = append(groups, fmt.Sprintf("{name: g%d, journal: {max: 256MiB, segment: 4MiB}, disks: [{name: a, path: %s}]}", i, path))
		names = append(names, fmt.Sprintf("{name: g%d}", i))
	}
	b.site, err = site.New(b.ctx, site.Options{BinDir: binDir, Dir: b.dir, Group: "g0", Disks: []site.Disk{{Name: "a", Path: filepath.Join(b.dir, "image0")}}, Others: groups[1:], SiteFlush: true})
	b.must(err)
	t.Cleanup(b.end)
	b.begin()
	t1, file := b.site.Targets[0], filepath.Join(b.dir, "plan.yaml")
	b.must(os.WriteFile(file, []byte("{version: 1, name: all, stages: [{name: all, groups: ["+strings.Join(names, ", ")+"]}]}"), 0o600))
	b.must(b.site.Call(b.ctx, t1, nil, "plan", "put", file))

	ctx, stop := context.WithCancel(b.ctx)
	defer stop()
	var running sync.WaitGroup
	var failed atomic.Pointer[error]
	for i, f := range followers {
		f.sockets = []string{b.sockets[i]}
		for _, n := range b.site.Targets {
			f.sockets = append(f.sockets, filepath.Join(filepath.Dir(n.AdminSocket()), "export", fmt.Sprintf("g%d.sock", i)))
		}
		running.Go(func() {
			if err := f.run(ctx, b.seed+uint64(i)+1); err != nil {
				failed.Store(new(fmt.Errorf("g%d: %w", i, err)))
			}
		})
	}
	await := func(what string, ok func(*follower) bool) {
		b.Helper()
		for deadline := time.Now().Add(catchUp); slices.ContainsFunc(followers, func(f *follower) bool { return !ok(f) }); time.Sleep(20 * time.Millisecond) {
			if err := failed.Load(); err != nil {
				t.Fatalf("%s: %v", what, *err)
			} else if time.Now().After(deadline) {
				t.Fatalf("waited in vain for %s", what)
			}
		}
	}
	await("writes at the host", func(f *follower) bool { return f.host.Load() > 0 })

	var predicted adminv1.PredictPlanResponse
	b.must(b.site.Call(b.ctx, t1, &predicted, "plan", "dry-run", "all", "--kind", "planned"))
	for _, n := range predicted.Nodes {
		if t.Log(n); int(n.Groups) > b.n/2 || n.Problem != "" || len(predicted.Nodes) != 3 {
			t.Errorf("the groups are not spread: %v", predicted.Nodes)
		}
	}
	began := time.Now()
	b.must(b.site.Call(b.ctx, t1, nil, "plan", "run", "all", "--kind", "planned"))
	await("writes at the secondary site", func(f *follower) bool { return f.first.Load() > 0 })
	var last int64
	for _, f := range followers {
		last = max(last, f.first.Load())
	}
	b.rows = append(b.rows, fmt.Sprintf("the last group took a write %.1f s after the plan began", time.Unix(0, last).Sub(began).Seconds()))
	b.must(b.site.Call(b.ctx, t1, nil, "plan", "commit", "all/1"))

	for _, f := range followers {
		f.burst.Store(int32(sized(48, 4)))
	}
	await("the end of the burst", func(f *follower) bool { return f.burst.Load() == 0 })
	b.allAt(t1, "standbys", func(g *adminv1.Group) bool {
		return g.GetProduction().GetStandby() != "" && g.GetRedundancy().GetDegradedSegments() == 0
	})
	lost := b.site.Targets[2]
	b.checkPeak(lost)
	lost.Kill()
	began = time.Now()
	await("writes after the loss of a node", func(f *follower) bool { return f.site.Load() > began.Add(time.Second).UnixNano() })
	b.rows = append(b.rows, fmt.Sprintf("all groups took writes %.1f s after the loss of a node", time.Since(began).Seconds()))

	began = time.Now()
	b.must(b.site.Call(b.ctx, t1, nil, "plan", "run", "all", "--kind", "planned", "--direction", "failback"))
	await("writes after the failback", func(f *follower) bool { return f.host.Load() > f.site.Load() })
	b.rows = append(b.rows, fmt.Sprintf("failed back in %.1f s", time.Since(began).Seconds()))
	stop()
	running.Wait()
	await("the clients' end", func(*follower) bool { return failed.Load() == nil })
	for i, f := range followers {
		c, err := nbdclient.Dial(b.ctx, nbdclient.Options{Socket: b.sockets[i], Export: "a@"})
		b.must(err)
		b.holds(c, f.image, fmt.Sprintf("after the failback of g%d", i))
		b.must(c.Close())
	}
	b.checkPeak(b.site.Targets[0])
	b.checkPeak(b.site.Targets[1])
	verdict(t, "%d groups: %s", b.n, strings.Join(b.rows, "; "))
}

func (b *groupBed) checkPeak(n *site.Node) {
	b.Helper()
	mib := b.procStatus(n.Pid(), "VmHWM") >> 10
	if b.rows = append(b.rows, fmt.Sprintf("%s used %d MiB at most", n.Name, mib)); mib > 2048 {
		b.Errorf("%s used %d MiB of memory", n.Name, mib)
	}
}

// allAt waits until a node shows all groups as ok wants them.
func (b *groupBed) allAt(n *site.Node, what string, ok func(*adminv1.Group) bool) {
	b.Helper()
	_, err := b.site.Wait(b.ctx, n, catchUp, what, func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		var st adminv1.GetStatusResponse
		err := b.site.Call(b.ctx, n, &st, "status")
		if i := slices.IndexFunc(st.Groups, func(g *adminv1.Group) bool { return !ok(g) }); i >= 0 {
			err = errors.New(st.Groups[i].String())
		}
		return err
	})
	b.must(err)
}
