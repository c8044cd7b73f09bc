package service

import (
	"context"
	"sync"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/target/export"
)

// branchPrefix marks a branch in the place of a point.
const branchPrefix = "branch:"

// branchDisks reads a branch through a test failover, which ends when it is closed.
type branchDisks struct {
	in      *export.Instance
	cleanup func() error
}

func (p *openPoint) openBranch(ctx context.Context) (*branchDisks, error) {
	in, err := p.branchTests.testOf(ctx, &adminv1.TestFailoverRequest{Group: string(p.group), Branch: p.branch})
	if err != nil {
		return nil, err
	}
	return &branchDisks{in, sync.OnceValue(func() error {
		_, _, err := p.target.Exports.Cleanup(p.group, in.ID)
		return err
	})}, nil
}

func (b *branchDisks) Position() redoubt.Position { return b.in.Head() }
func (b *branchDisks) Disks() []redoubt.Disk      { return b.in.Disks }
func (b *branchDisks) Close() error               { return b.cleanup() }

func (b *branchDisks) ReadAt(d redoubt.DiskID, p []byte, off uint64) error {
	return b.in.ReadDisk(d, p, off)
}
