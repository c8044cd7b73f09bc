package move

import (
	"context"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// copier copies the disks that a machine has not left yet, within one run of the machine or while it is off.
type copier struct {
	switcher
	domain  *libvirt.Domain // as it was before the copy
	todo    []disk
	limit   uint64                 // as in Options
	watched map[string]watchedFile // by path; see watchFiles
}

// transfer copies the disks that the machine has not left yet, calls ready, and switches.
func transfer(ctx context.Context, s switcher, limit uint64, ready step) error {
	d, err := s.align(ctx)
	if err != nil {
		return err
	}
	c := &copier{switcher: s, domain: d, todo: s.remaining(d), limit: limit}
	if len(c.todo) == 0 {
		return nil
	}
	fill := c.mirrorAll
	if d.State == libvirt.Off {
		fill = c.convertAll
	}
	if err := inOrder(ctx, c.checkUnchanged, fill, c.passing("copied"), ready, c.passing("ready"), c.checkUnchanged, c.checkUndisturbed); err != nil {
		return err
	}
	return s.switchOver(context.WithoutCancel(ctx), d, c.todo)
}

// checkUnchanged returns nil if the plan still fits the machine.
func (c *copier) checkUnchanged(ctx context.Context) error {
	d, err := c.watch(ctx, c.domain, nil)
	if err != nil {
		return err
	}
	for _, k := range c.todo {
		if !c.hasOldSource(d, k) {
			return errSourceChanged(k)
		}
	}
	return c.checkMachine(ctx, d)
}
