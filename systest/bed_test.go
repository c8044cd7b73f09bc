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
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const (
	groupName = "g"
	patience  = 45 * time.Second
)

// bed is two running sites with a protected group under a recording relay.
type bed struct {
	*testing.T
	ctx   context.Context
	dir   string
	seed  uint64
	rng   *rand.Rand
	site  *site.Site
	disks []redoubt.Disk
	model *oracle.Model
	state *oracle.State
	relay *oracle.Relay
	work  *oracle.Workload
	ends  string // what a daemon may say when it ends by itself, because the test wants that
}

// newBed starts two sites with two small disks that hold data and waits for
// the end of the initial copy.
func newBed(t *testing.T) *bed {
	t.Helper()
	return newBedOf(t, site.Options{})
}

// newBedOf is newBed with another number of targets, another redundancy, or
// clients over TCP.
func newBedOf(t *testing.T, o site.Options) *bed {
	t.Helper()
	return newBedWith(t, o, oracle.DefaultMix(), twoDisks(sized(32, 8))...)
}

// newLargeBed is newBedOf with the large disks, even with -short. It is for tests that depend
// on their size, or that interrupt a pass over them.
func newLargeBed(t *testing.T, o site.Options) *bed {
	t.Helper()
	return newBedWith(t, o, oracle.DefaultMix(), twoDisks(32)...)
}

// twoDisks returns two disks of about mib MiB together.
func twoDisks(mib int) []redoubt.Disk {
	quarter := uint64(mib) << 20 / 4
	return []redoubt.Disk{{ID: 1, Name: "a", Size: 3 * quarter}, {ID: 2, Name: "b", Size: quarter + 512}}
}

// newBedWith is newBedOf with another load and other disks.
func newBedWith(t *testing.T, o site.Options, mix oracle.Mix, disks ...redoubt.Disk) *bed {
	t.Helper()
	b := layBed(t, o, mix, disks...)
	b.start()
	b.serve(b.copied())
	if o.Targets > 3 { // three nodes are enough for the copy
		b.until(func() bool {
			var st adminv1.GetStatusResponse
			inactive := func(n *adminv1.ClusterNode) bool { return n.GetState() != "active" }
			return b.site.Call(b.ctx, b.site.Targets[0], &st, "status") == nil && !slices.ContainsFunc(st.Cluster, inactive)
		})
	}
	return b
}

// layBed makes the disks, the site and the model, and starts nothing.
func layBed(t *testing.T, o site.Options, mix oracle.Mix, disks ...redoubt.Disk) *bed {
	t.Helper()
	b := &bed{T: t, ctx: accepting(t), seed: newSeed(t), disks: disks}
	t.Logf("seed %d (-judge.seed)", b.seed)
	b.rng = rand.New(rand.NewPCG(b.seed, 0))
	b.work = oracle.NewWorkload(b.seed, b.disks, mix)
	var err error
	if b.dir, err = os.MkdirTemp("", "st"); err != nil { // t.TempDir is too long for socket paths
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(b.dir) })
	var md []oracle.Disk
	var sd []site.Disk
	for _, d := range b.disks {
		img, base := filepath.Join(b.dir, d.Name), filepath.Join(b.dir, d.Name+".base")
		b.must(site.MakeRaw(img, int64(d.Size), b.seed))
		b.must(site.CopyFile(b.ctx, img, base))
		md, sd = append(md, oracle.Disk{Disk: d, Base: base}), append(sd, site.Disk{Name: d.Name, Path: img})
	}
	if o.BinDir == "" {
		o.BinDir = binDir
	}
	o.Dir, o.Group, o.Disks = b.dir, groupName, sd
	if o.JournalMax == "" {
		o.JournalMax, o.Segment = "512MiB", "4MiB"
		if o.OnFull == "" {
			o.OnFull = "block" // every change shall be a point, however fast they come
		}
	}
	b.site, err = site.New(b.ctx, o)
	b.must(err)
	t.Cleanup(b.end)
	b.model, err = oracle.New(filepath.Join(b.dir, "model"), md)
	b.must(err)
	t.Cleanup(func() { b.model.Close() })
	b.state, err = b.model.State()
	b.must(err)
	return b
}

func (b *bed) start() {
	for _, n := range b.site.Nodes() {
		b.must(n.Start())
	}
}

func (b *bed) copied() *adminv1.Group {
	return b.wait(b.site.Source, "the initial copy", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if !g.GetCopy().GetComplete() || g.State != "Protected" || len(g.Disks) != len(b.disks) {
			return fmt.Errorf("state %s, copy %v", g.GetState(), g.GetCopy())
		}
		return nil
	})
}

// serve puts the relay before the disks of g.
func (b *bed) serve(g *adminv1.Group) {
	var err error
	var ups []oracle.Upstream
	for _, d := range b.disks {
		x := disk(b.T, g.Disks, d.Name)
		ups = append(ups, oracle.Upstream{Disk: d, Socket: x.Socket, Export: x.Export})
	}
	b.relay, err = oracle.NewRelay(b.model, 1, filepath.Join(b.dir, "r"), ups)
	b.must(err)
	b.Cleanup(func() { b.relay.Close() })
	b.anchor()
}

// end stops the sites and shows the logs of a test that failed. A daemon that
// ended because of a fault fails a test that did not notice.
func (b *bed) end() {
	for _, line := range b.fell() {
		b.Errorf("a daemon ended by itself: %s", line)
	}
	if b.Failed() {
		for _, n := range b.site.Nodes() {
			b.Logf("---- %s\n%s", n.Name, n.LogTail(25))
		}
	}
	b.site.Close()
}

// fell returns what daemons said of a fault that ended them, also of nodes that
// are gone. A node that was removed ends, and shall.
func (b *bed) fell() (lines []string) {
	logs, err := filepath.Glob(filepath.Join(b.dir, "*", "log"))
	b.must(err)
	for _, p := range logs {
		text, err := os.ReadFile(p)
		b.must(err)
		if _, report, ok := strings.Cut(string(text), "WARNING: DATA RACE"); ok {
			report, _, _ = strings.Cut(report, "==================")
			b.Errorf("%s: data race:%s", filepath.Base(filepath.Dir(p)), report)
		}
		for line := range strings.Lines(string(text)) {
			ended := strings.Contains(line, `msg="fatal error, shutting down"`) || strings.Contains(line, `msg="the node must end"`) // as the released version logs it
			fatal := ended && !strings.Contains(line, "was removed") && (b.ends == "" || !strings.Contains(line, b.ends))
			if fatal || strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") {
				lines = append(lines, filepath.Base(filepath.Dir(p))+": "+strings.TrimSpace(line))
			}
		}
	}
	return lines
}

func (b *bed) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bed) wait(n *site.Node, what string, ok func(*adminv1.GetStatusResponse, *adminv1.Group) error) *adminv1.Group {
	b.Helper()
	g, err := b.site.Wait(b.ctx, n, patience, what, ok)
	b.must(err)
	return g
}

// anchor holds the source's head against the model: one change, one LSN, and
// none lost.
func (b *bed) anchor() {
	b.Helper()
	drift, err := b.relay.Anchor(func() (redoubt.LSN, error) {
		_, g, err := b.site.Status(b.ctx, b.site.Source)
		return redoubt.LSN(g.GetHead().GetLsn()), err
	})
	b.must(err)
	if drift != 0 {
		b.Fatalf("the source's head is %+d LSNs from what was answered", drift)
	}
}

func (b *bed) clients() map[redoubt.DiskID]*oracle.Client {
	b.Helper()
	cs := map[redoubt.DiskID]*oracle.Client{}
	for _, d := range b.disks {
		c, err := oracle.Dial(b.ctx, b.relay.Socket(d.Name), d.Name)
		b.must(err)
		b.Cleanup(func() { c.Close() })
		cs[d.ID] = c
	}
	return cs
}

// change makes n changes.
func (b *bed) change(n int) {
	b.Helper()
	cs := b.clients()
	for range n {
		op := b.work.Next()
		b.must(op.Do(cs[op.Disk.ID]))
	}
}

// background changes until stop is called, or a change fails. stop returns
// that failure.
func (b *bed) background() (stop func() error) { return b.backgroundWith(0) }

// steadyLoad is background for a test that waits long and needs no race with a write. With
// -short it pauses between changes, or it would use all spare CPU time.
func (b *bed) steadyLoad() (stop func() error) {
	return b.backgroundWith(time.Duration(sized(0, 5)) * time.Millisecond)
}

func (b *bed) backgroundWith(pause time.Duration) (stop func() error) {
	ctx, cancel := context.WithCancel(b.ctx)
	done := b.changeUntil(ctx, pause)
	return func() error { cancel(); return <-done }
}

// changeUntil changes until ctx ends, or a change fails, and says which.
func (b *bed) changeUntil(ctx context.Context, pause time.Duration) (done chan error) {
	cs := b.clients()
	done = make(chan error, 1)
	go func() {
		for ctx.Err() == nil {
			op := b.work.Next()
			if err := op.Do(cs[op.Disk.ID]); err != nil {
				done <- err
				return
			}
			time.Sleep(pause)
		}
		done <- nil
	}()
	return done
}

// killUnderLoad kills the source after so many changes of a load, with a tail
// that nobody else has, and waits until the load meets that.
func (b *bed) killUnderLoad(changes redoubt.LSN) {
	b.Helper()
	at := b.head().LSN
	failed := b.changeUntil(b.ctx, 0)
	b.until(func() bool { return b.head().LSN > at+changes })
	b.site.Source.Kill()
	if <-failed == nil {
		b.Fatal("the load did not notice the kill")
	}
}

// committed waits until everything up to lsn is safe at the secondary.
func (b *bed) committed(lsn redoubt.LSN) {
	b.Helper()
	b.wait(b.site.Source, fmt.Sprintf("LSN %d at the secondary", lsn), func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if got := redoubt.LSN(g.GetCommitted().GetLsn()); got < lsn {
			return fmt.Errorf("committed is %d; link %v", got, g.GetLink())
		}
		return nil
	})
}

// safe waits until every change so far is at the secondary, none lost, and
// returns the position of the last one.
func (b *bed) safe() redoubt.Position {
	b.Helper()
	b.anchor()
	p := b.head()
	b.committed(p.LSN)
	return p
}

// head is the last position that the model knows of the first epoch.
func (b *bed) head() redoubt.Position { return redoubt.Position{Epoch: 1, LSN: b.model.Head(1)} }

// judge compares exported disks, whole, with the model at p.
func (b *bed) judge(exported []*adminv1.Disk, p redoubt.Position) {
	b.Helper()
	b.must(b.state.Seek(p))
	for _, d := range b.disks {
		x := disk(b.T, exported, d.Name)
		c, err := oracle.Dial(b.ctx, x.Socket, x.Export)
		b.must(err)
		path := filepath.Join(b.dir, "got")
		f, err := os.Create(path)
		b.must(err)
		b.must(errors.Join(f.Truncate(int64(d.Size)), c.CopyTo(&oracle.SparseWriter{F: f}), f.Close(), c.Close()))
		if err := b.state.Judge(d.ID, path); err != nil {
			b.Fatalf("disk %s at %s: %v", d.Name, p, err)
		}
	}
}

// writers passes each write on to all.
type writers []func([]byte) (int, error)

func (ws writers) Write(p []byte) (int, error) {
	for _, w := range ws {
		if n, err := w(p); err != nil {
			return n, err
		}
	}
	return len(p), nil
}

// judgeSource compares the source's own exports with the model's head.
func (b *bed) judgeSource() {
	b.Helper()
	_, g, err := b.site.Status(b.ctx, b.site.Source)
	b.must(err)
	b.judge(g.Disks, b.head())
}

// judgePoint opens p on a target, judges it and closes it again.
func (b *bed) judgePoint(n *site.Node, p redoubt.Position) {
	b.Helper()
	r := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, n, r, "failover", "test", b.site.Group, "--at", p.String()))
	if got := r.Export.GetPosition(); got.GetEpoch() != uint64(p.Epoch) || got.GetLsn() != uint64(p.LSN) {
		b.Fatalf("asked for %s, got %v", p, got)
	}
	b.judge(r.Export.Disks, p)
	b.must(b.site.Call(b.ctx, n, nil, "failover", "cleanup", b.site.Group, r.Export.Id))
}

func disk(t *testing.T, ds []*adminv1.Disk, name string) *adminv1.Disk {
	t.Helper()
	for _, d := range ds {
		if d.Name == name && d.Socket != "" {
			return d
		}
	}
	t.Fatalf("disk %s is not exported: %v", name, ds)
	return nil
}

// sized returns big, or small with -short.
func sized(big, small int) int {
	if testing.Short() {
		return small
	}
	return big
}

// accepting returns the context of an operator who means every loss, so that the tests of other
// subjects can fail over under load. A test of a refusal uses t.Context() instead.
func accepting(t *testing.T) context.Context { return admin.Accepting(t.Context(), admin.AcceptAll) }
