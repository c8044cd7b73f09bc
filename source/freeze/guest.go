package freeze

import (
	"context"
	"time"
)

// Guest is a virtual machine on the disks, which its agent brings to rest. The note does not
// name it: its hypervisor starts after the daemon, so it remembers by itself to be thawed.
type Guest interface {
	// Answers reports whether there is an agent now. If not, the guest is no hook.
	Answers() bool
	Freeze(ctx context.Context) error
	// Thaw follows each Freeze, also one that failed, and may be repeated.
	Thaw(ctx context.Context) error
}

func (o *Options) guestAnswers() bool { return o.Guest != nil && o.Guest.Answers() }

func (z *Frozen) freezeGuest(ctx context.Context) error {
	if !z.guest {
		return nil
	}
	if err := z.begun(func() {}); err != nil {
		return err
	}
	defer z.over("guest", z.thawGuest)
	return z.guestStep(ctx, "freeze guest", z.o.Guest.Freeze)
}

func (z *Frozen) thawGuest() error {
	return z.guestStep(context.Background(), "thaw guest", z.o.Guest.Thaw)
}

func (z *Frozen) guestStep(ctx context.Context, what string, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, z.o.Step)
	defer cancel()
	begin := time.Now()
	err := step(ctx)
	z.add(Step{What: what, Took: time.Since(begin), Err: err})
	return err
}
