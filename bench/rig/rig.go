// Package rig has the steps that the benchmarks of whole sites share: making
// images, starting nodes, waiting for the first copy, and its rival nbdcopy.
package rig

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// Timeout bounds each wait for the daemons.
const Timeout = 5 * time.Minute

// RandomImage creates an image of incompressible data that depends on its name.
func RandomImage(path string, size int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	var seed [32]byte
	copy(seed[:], filepath.Base(path))
	_, err = io.CopyN(f, rand.NewChaCha8(seed), size)
	return errors.Join(err, f.Close())
}

// SparseImage creates an image that is one hole.
func SparseImage(path string, size int64) error {
	return errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size))
}

// LevelMemory writes a file of twice n bytes and removes it, so that the next
// measurement finds that much page cache just freed. In a virtual machine, memory
// that the host must provide first costs several times as much, and the second of
// two rivals would inherit it from the first.
func LevelMemory(dir string, n int64) error {
	f, err := os.CreateTemp(dir, "level")
	if err != nil {
		return err
	}
	for buf, left := make([]byte, 1<<20), 2*n; left > 0 && err == nil; left -= int64(len(buf)) {
		_, err = f.Write(buf)
	}
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// StartNodes starts the secondary site and waits until it has a leader.
func StartNodes(ctx context.Context, s *site.Site) error {
	for _, n := range s.Targets {
		if err := n.Start(); err != nil {
			return err
		}
	}
	_, err := s.Wait(ctx, s.Targets[0], Timeout, "a cluster with a leader", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		alive, leader := 0, false
		for _, n := range st.GetCluster() {
			leader = leader || n.Leader
			if n.Alive {
				alive++
			}
		}
		if !leader || alive < len(s.Targets) {
			return fmt.Errorf("leader %v, %d of %d alive", leader, alive, len(s.Targets))
		}
		return nil
	})
	return err
}

// AwaitReplicated waits until the first copy and all writes of the source's groups
// are committed at the secondary site. It returns when it first saw a commit.
func AwaitReplicated(ctx context.Context, s *site.Site) (first time.Time, err error) {
	groups := 1 + len(s.Others)
	// A status request costs the source processor time for each group.
	interval := 50*time.Millisecond + time.Duration(groups)*time.Millisecond/2
	for deadline := time.Now().Add(Timeout); ; time.Sleep(interval) {
		st, _, err := s.Status(ctx, s.Source)
		done := 0
		for _, g := range st.GetGroups() {
			head, committed := g.GetHead().GetLsn(), g.GetCommitted().GetLsn()
			if first.IsZero() && committed > 0 {
				first = time.Now()
			}
			if g.GetCopy().GetComplete() && head > 0 && committed >= head {
				done++
			}
		}
		if done == groups {
			return first, nil
		}
		if ctx.Err() != nil || time.Now().After(deadline) || !s.Source.Alive() {
			err = errors.Join(ctx.Err(), err, fmt.Errorf("log of the source:\n%s", s.Source.LogTail(5)))
			return first, fmt.Errorf("only %d of %d groups are replicated: %w", done, groups, err)
		}
	}
}

// Nbdcopy returns the seconds that nbdcopy takes to copy the images, one after the
// other, to nbdkit serving a new file in dir, and to flush them.
func Nbdcopy(ctx context.Context, dir string, images ...string) (seconds float64, err error) {
	syscall.Sync()
	out := filepath.Join(dir, "copy")
	defer os.Remove(out)
	for _, img := range images {
		fi, err := os.Stat(img)
		if err != nil {
			return 0, err
		}
		if err := SparseImage(out, fi.Size()); err != nil {
			return 0, err
		}
		start := time.Now()
		cmd := exec.CommandContext(ctx, "nbdkit", "-U", "-", "file", out, "--run", `nbdcopy --flush "`+img+`" "$uri"`)
		if b, err := cmd.CombinedOutput(); err != nil {
			return 0, fmt.Errorf("nbdcopy: %w: %s", err, b)
		}
		seconds += time.Since(start).Seconds()
	}
	return seconds, nil
}
