package demo

import (
	"bytes"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// A disk of the showcase has a file system, and behind it blocks for the load: that needs no mount.
const (
	showcaseDisk   = "data"
	showcaseFS     = 12 << 20
	showcaseBlock  = 4096
	showcaseBlocks = 1024
)

func (s *Showcase) image(name string) string { return filepath.Join(s.Dir, name+".img") }

func (s *Showcase) makeDisk(ctx context.Context, name string) error {
	tree, image := filepath.Join(s.Dir, name+".files"), s.image(name)
	if _, err := os.Lstat(image); err == nil {
		return errors.New(image + " already exists; use a new directory")
	}
	for path, text := range map[string]string{
		"etc/hostname":        name + "\n",
		"srv/orders/2026.csv": "order,customer,total\n1001,Ada,19.90\n1002,Grace,240.00\n",
	} {
		path = filepath.Join(tree, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			return err
		}
	}
	if err := site.MakeExt4(ctx, image, tree, showcaseFS); err != nil {
		return err
	}
	return os.Truncate(image, showcaseFS+showcaseBlocks*showcaseBlock)
}

// Write makes n writes to a group at the source, and waits until they are replicated.
func (s *Showcase) Write(ctx context.Context, name string, n int) error {
	disk, err := s.dial(ctx, name)
	if err != nil {
		return err
	}
	if err := errors.Join(burst(disk, n), disk.Close()); err != nil {
		return err
	}
	return s.Replicated(ctx, name)
}

func (s *Showcase) dial(ctx context.Context, name string) (*oracle.Client, error) {
	return oracle.Dial(ctx, filepath.Join(s.host(name).Dir, "run", name+".sock"), showcaseDisk)
}

// burst writes what compresses well, so that a showcase may run for days.
func burst(disk *oracle.Client, n int) error {
	block := bytes.Repeat([]byte(time.Now().Format("15:04:05.000000\n")), showcaseBlock/16)
	for range n {
		if err := disk.Write(block, showcaseFS+rand.Uint64N(showcaseBlocks)*showcaseBlock, false); err != nil {
			return err
		}
	}
	return disk.Flush()
}

// keepWriting writes in waves until ctx is done. The disk refuses that while the group is
// failed over; after a failback it goes on.
func (s *Showcase) keepWriting(ctx context.Context, name string, seed uint64, maxPause time.Duration) {
	rng := rand.New(rand.NewPCG(seed, 0))
	pause := func() bool {
		return uptime.Sleep(ctx, maxPause*time.Duration(100+rng.IntN(900))/1000) == nil
	}
	for pause() {
		disk, err := s.dial(ctx, name)
		if err != nil {
			continue
		}
		for phase := 0.0; err == nil && pause(); phase += rng.Float64() / 4 {
			err = burst(disk, 1+rng.IntN(4)+int(8+8*math.Sin(phase)))
		}
		disk.Close()
	}
}
