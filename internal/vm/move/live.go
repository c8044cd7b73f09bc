package move

import (
	"context"
	"fmt"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// mirror returns the copy of a disk to its destination, nil if none is under way.
func (m *mover) mirror(d *libvirt.Domain, k disk) *libvirtxml.DomainDiskMirror {
	if mirror := attached(d.Live, k.Target).Mirror; mirror != nil && libvirt.Address(mirror.Source) == m.goal(k) {
		return mirror
	}
	return nil
}

// mirrorAll has a running machine copy disks, and returns when it writes to both sides of each.
// Copies that an earlier command has begun go on.
func (m *mover) mirrorAll(ctx context.Context, d *libvirt.Domain, todo []disk) error {
	for _, k := range todo {
		if m.mirror(d, k) != nil {
			continue
		}
		if err := k.Image.reset(ctx); err != nil {
			return err
		}
		to := m.destination(k)
		if m.Plan.Direction == protect {
			to = libvirt.NBDMirror(m.Plan.Socket, k.Export, attached(d.Live, k.Target).Driver)
		}
		// Not interrupted: libvirt would begin it behind the back of the cancellation.
		if err := m.virt.BeginCopy(context.WithoutCancel(ctx), m.name, k.Target, to); err != nil {
			return blameAccess(err)
		}
		m.passed("begun")
	}
	m.watchFiles(ctx, d, todo)
	if err := m.keepHoles(ctx, d, todo, true); err != nil {
		return err
	}
	for _, k := range todo {
		share := uint64(float64(m.options.Limit) * float64(k.Image.Size) / float64(sizeOf(todo)))
		if err := m.virt.PaceCopy(ctx, m.name, k.Target, max(share, min(m.options.Limit, 1))); err != nil {
			return err
		}
	}
	m.passed("copying")
	progress := &stallDetector{since: time.Now()}
	if err := until(ctx, func() (bool, error) { return m.mirrored(ctx, d, todo, progress) }); err != nil {
		return err
	}
	return m.keepHoles(ctx, d, todo, false)
}

func (m *mover) keepHoles(ctx context.Context, was *libvirt.Domain, todo []disk, keep bool) error {
	d, err := m.watch(ctx, was, todo)
	if err != nil {
		return err
	}
	v, err := m.virt.Versions(ctx)
	if err != nil || !v.HasRawNodes() {
		return err
	}
	for _, k := range todo {
		if k.Image.Format != "" {
			continue
		}
		if err := m.virt.KeepHoles(ctx, m.name, attached(d.Live, k.Target), keep); err != nil {
			return err
		}
	}
	return nil
}

// mirrored tells how far the copies are, and reports whether all are ready.
func (m *mover) mirrored(ctx context.Context, was *libvirt.Domain, todo []disk, progress *stallDetector) (bool, error) {
	d, err := m.watch(ctx, was, todo)
	if err != nil {
		return false, err
	}
	ready, done := true, uint64(0)
	for _, k := range todo {
		part := 1.0
		if m.mirror(d, k).Ready != "yes" {
			ready = false
			if part, err = m.virt.Copied(ctx, m.name, k.Target); err != nil {
				return false, err
			}
		}
		done += uint64(part * float64(k.Image.Size))
	}
	m.report.Progress("moving", done, sizeOf(todo))
	if limited := m.options.Limit > 0 && m.options.Limit < 1<<20; progress.stalled(done, time.Now()) && !limited {
		m.report.Warn(fmt.Sprintf("the copy has made no progress for %s; if the guest writes a lot, %s", stallAfter, m.stallHint()))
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

func blameAccess(err error) error {
	if !strings.Contains(err.Error(), "Permission denied") {
		return err
	}
	return &redoubt.Error{Op: "open the new disk as QEMU's user", Err: err, Hint: "QEMU's user must be able to enter each directory on the path to the new disk; for the socket's group, AppArmor and SELinux, see docs/guides/hypervisors.md"}
}
