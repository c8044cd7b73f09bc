package move

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// mirrorAll has a running machine copy disks, and returns when it writes to both sides of each.
// Copies that an earlier command has begun go on.
func (c *copier) mirrorAll(ctx context.Context) error {
	for _, k := range c.todo {
		if c.copyState(c.domain, k) != noCopy {
			continue
		}
		if err := k.Image.reset(ctx); err != nil {
			return err
		}
		to := c.destination(k)
		if c.Plan.Direction == protect {
			to = libvirt.NBDMirror(c.Plan.Socket, k.Export, libvirt.DiskAt(c.domain.Live, k.Target).Driver)
		}
		// Not interrupted: libvirt would begin it behind the back of the cancellation.
		if err := c.virt.BeginCopy(context.WithoutCancel(ctx), c.name, k.Target, to); errors.Is(err, fs.ErrPermission) {
			return &redoubt.Error{Op: "open the new disk as QEMU's user", Err: err, Hint: "QEMU's user must be able to enter each directory on the path to the new disk; for the socket's group, AppArmor and SELinux, see docs/guides/hypervisors.md"}
		} else if err != nil {
			return err
		}
		c.passed("begun")
	}
	c.watchFiles(ctx)
	if err := c.keepHoles(ctx, true); err != nil {
		return err
	}
	for _, k := range c.todo {
		share := uint64(float64(c.limit) * float64(k.Image.Size) / float64(sizeOf(c.todo)))
		if err := c.virt.PaceCopy(ctx, c.name, k.Target, max(share, min(c.limit, 1))); err != nil {
			return err
		}
	}
	c.passed("copying")
	progress := &stallDetector{since: time.Now()}
	if err := until(ctx, func() (bool, error) { return c.mirrored(ctx, progress) }); err != nil {
		return err
	}
	return c.keepHoles(ctx, false)
}

func (c *copier) keepHoles(ctx context.Context, keep bool) error {
	d, err := c.watch(ctx, c.domain, c.todo)
	if err != nil {
		return err
	}
	v, err := c.virt.Versions(ctx)
	if err != nil || !v.HasRawNodes() {
		return err
	}
	for _, k := range c.todo {
		if k.Image.Format != "" {
			continue
		}
		if err := c.virt.KeepHoles(ctx, c.name, libvirt.DiskAt(d.Live, k.Target), keep); err != nil {
			return err
		}
	}
	return nil
}

// mirrored tells how far the copies are, and reports whether all are ready.
func (c *copier) mirrored(ctx context.Context, progress *stallDetector) (bool, error) {
	d, err := c.watch(ctx, c.domain, c.todo)
	if err != nil {
		return false, err
	}
	ready, done := true, uint64(0)
	for _, k := range c.todo {
		part := 1.0
		if c.copyState(d, k) != inSync {
			ready = false
			if part, err = c.virt.Copied(ctx, c.name, k.Target); err != nil {
				return false, err
			}
		}
		done += uint64(part * float64(k.Image.Size))
	}
	c.report.Progress("moving", done, sizeOf(c.todo))
	if limited := c.limit > 0 && c.limit < 1<<20; progress.stalled(done, time.Now()) && !limited {
		c.report.Warn(fmt.Sprintf("the copy has made no progress for %s; if the guest writes a lot, %s", stallAfter, stallHint(c.name)))
	}
	return ready, nil
}

// stallAfter is how long a copy may make no progress before the operator is told.
const stallAfter = time.Minute

// stallDetector notices a copy that does not get any further.
type stallDetector struct {
	most     uint64    // bytes that were done
	since    time.Time // when most last grew
	reported bool
}

// stalled returns true once for each stall.
func (s *stallDetector) stalled(done uint64, now time.Time) bool {
	if done > s.most {
		*s = stallDetector{most: done, since: now}
	}
	if s.reported || now.Sub(s.since) < stallAfter {
		return false
	}
	s.reported = true
	return true
}
