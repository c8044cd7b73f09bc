// Proof measures what verification costs on a real site of one source and three nodes: the time
// of a repeated proof and of a failback, the size of the chunk digests, and the effect of a background
// pass on foreground I/O. See docs/plan/performance.md.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/bench/stats"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const (
	group    = "g"
	mib      = 1 << 20
	diskSize = 1 << 40
	// The data lies in runs of this length, spread evenly over the disk.
	runLength = 16 * mib
	patience  = 30 * time.Minute
)

var (
	bin     = flag.String("bin", "bin", "folder of redoubt and redoubtd")
	dir     = flag.String("dir", "bin", "where the site is made; it needs four times the data")
	data    = flag.Int64("data-mib", 10240, "MiB of data on the sparse disk of 1 TiB")
	changed = flag.Int("changed-mib", 100, "MiB written before each proof, in separate chunks")
	rounds  = flag.Int("rounds", 5, "rounds of each measurement")
	load    = flag.Duration("load", 64*time.Second, "length of each foreground run")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

// bench is a running site and a client of its disk.
type bench struct {
	*site.Site
	ctx    context.Context
	config []byte // of the source, with the defaults
	client *oracle.Client
}

func run(ctx context.Context) (err error) {
	tmp, err := os.MkdirTemp(*dir, "pb")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	if tmp, err = filepath.Abs(tmp); err != nil {
		return err
	}
	image := filepath.Join(tmp, "image")
	if err := makeImage(image); err != nil {
		return err
	}
	b := &bench{ctx: ctx}
	if b.Site, err = site.New(ctx, site.Options{BinDir: *bin, Dir: filepath.Join(tmp, "s"), Group: group, Disks: []site.Disk{{Name: "a", Path: image}}}); err != nil {
		return err
	}
	defer b.Close()
	for _, n := range b.Nodes() {
		if err := n.Start(); err != nil {
			return err
		}
	}
	if b.config, err = os.ReadFile(b.Source.Config()); err != nil {
		return err
	}
	if _, err := b.settle(); err != nil {
		return err
	}
	// The first pass is still under way, with the default settings.
	if err := b.foreground(); err != nil {
		return err
	}
	if err := b.proofs(); err != nil {
		return err
	}
	if err := printDigestSizes(tmp); err != nil {
		return err
	}
	return b.failback()
}

// chunkOffset returns where the i-th MiB of data lies on the disk.
func chunkOffset(i int64) int64 {
	runs := *data * mib / runLength
	return i*mib/runLength*(diskSize/runs/mib*mib) + i*mib%runLength
}

func makeImage(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	err = f.Truncate(diskSize)
	for i := int64(0); i < *data && err == nil; i++ {
		_, err = io.CopyN(io.NewOffsetWriter(f, chunkOffset(i)), rand.Reader, mib)
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// restartWith restarts the source with these keys under verify, and connects the client again.
func (b *bench) restartWith(keys string) error {
	if b.client != nil {
		if err := b.client.Close(); err != nil {
			return err
		}
	}
	config := strings.Replace(string(b.config), "      disks:\n", "      verify: {"+keys+"}\n      disks:\n", 1)
	if err := errors.Join(b.Source.Stop(patience), os.WriteFile(b.Source.Config(), []byte(config), 0o600), b.Source.Start()); err != nil {
		return err
	}
	g, err := b.settle()
	if err == nil {
		b.client, err = oracle.Dial(b.ctx, g.Disks[0].Socket, g.Disks[0].Export)
	}
	return err
}

// settle waits until the secondary and the image have every write.
func (b *bench) settle() (*adminv1.Group, error) {
	return b.Wait(b.ctx, b.Source, patience, "replication", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if head := g.GetHead().GetLsn(); g.GetState() != states.Protected || g.GetCommitted().GetLsn() != head || g.GetAppliedLsn() != head {
			return errors.New("it is behind")
		}
		return nil
	})
}

// proofs times a full pass, and then proofs after some chunks have been written.
func (b *bench) proofs() error {
	verify := func(flags ...string) (seconds float64, read uint64, err error) {
		if _, err := b.settle(); err != nil {
			return 0, 0, err
		}
		st, began := &adminv1.VerifyStatus{}, time.Now()
		err = b.Call(b.ctx, b.Source, st, append([]string{"verify", group}, flags...)...)
		return time.Since(began).Seconds(), st.GetLast().GetReadBytes() / mib, err
	}
	if err := b.restartWith("rate: 16GiB"); err != nil {
		return err
	}
	seconds, read, err := verify()
	if err != nil {
		return err
	}
	fmt.Printf("full pass without a rate limit at the source: %.1f s, %d MiB read there\n", seconds, read)
	if err := b.restartWith(""); err != nil {
		return err
	}
	var times []float64
	for range *rounds {
		if err := b.changeChunks(); err != nil {
			return err
		}
		if seconds, read, err = verify("--changed"); err != nil {
			return err
		}
		times = append(times, seconds)
	}
	fmt.Printf("proof after %d MiB of writes: median %.2f s (%.2f to %.2f), %d MiB read\n", *changed, stats.Median(times), slices.Min(times), slices.Max(times), read)
	return nil
}

// failback times the return from a planned failover, most of which is the proof of content.
func (b *bench) failback() error {
	node := b.Targets[0]
	if err := b.client.Close(); err != nil {
		return err
	}
	if err := b.Call(b.ctx, node, nil, "failover", "planned", group, "--node", node.Name); err != nil {
		return err
	}
	began := time.Now()
	for _, command := range [][]string{{"failover", "commit", group}, {"reverse", group, "--wait"}, {"failback", group}} {
		if err := b.Call(b.ctx, node, nil, command...); err != nil {
			return err
		}
	}
	fmt.Printf("failback with its proof, right after a planned failover: %.1f s\n", time.Since(began).Seconds())
	return nil
}

func printDigestSizes(site string) error {
	return filepath.WalkDir(site, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".sums1") {
			return nil // the daemons delete other files meanwhile
		}
		var st syscall.Stat_t
		if err := syscall.Stat(path, &st); err != nil {
			return err
		}
		fmt.Printf("%s: %.1f MiB long, %.1f MiB allocated\n", strings.TrimPrefix(path, site), float64(st.Size)/mib, float64(st.Blocks)*512/mib)
		return nil
	})
}
