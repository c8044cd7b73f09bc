package source

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/seed"
)

// waitsFor says what keeps the first copy from going on, "" if nothing does. No other
// copy waits: not one over an older history, nor a comparison, such as that with a seed.
func (c *copier) waitsFor() string {
	st, w := c.snapshot(), c.contact.heard().welcome
	hasBaseline := w != nil && w.Baseline != 0
	overHistory := st.Zeros || st.Resync != nil || hasBaseline
	if c.key != copyKey || c.complete() || overHistory {
		return ""
	}
	return c.settings().Link.waitsFor(c.host.Now())
}

func (l LinkConfig) waitsFor(now time.Time) string {
	switch {
	case l.Seed:
		return "for a seed"
	case now.Before(l.CopyAt):
		return "until " + l.CopyAt.Format(time.RFC3339)
	}
	return ""
}

// await returns when the copy may go on. It looks at the clock again and again: that may be set.
func (c *copier) await(ctx context.Context) error {
	for c.waitsFor() != "" && ctx.Err() == nil {
		_ = uptime.Sleep(ctx, c.cfg.PollInterval)
	}
	return ctx.Err()
}

// deferred reports whether the first copy has yet to look at the disks.
func (c *copier) deferred() bool {
	st := c.snapshot()
	return st.Deferred && !st.Done
}

// start waits for the copy's turn, and has writes shipped from then on. That is durable
// first: a trim that was left out after a write that was not would be in no copy.
func (c *copier) start(ctx context.Context) error {
	if err := c.await(ctx); err != nil || !c.deferred() {
		return err
	}
	st := c.initial(c.lineup(), false)
	if err := c.putState(c.key, st); err != nil {
		return err
	}
	c.change(func(old *copyState) { *old = st })
	c.log.Info("starting the first copy", "bytes", st.Total)
	// The sender may have left out a write that is in the journal and cannot be read yet.
	// It can when another submission has had its turn.
	return c.disks.AppendControl([]redoubt.Write{{Disk: st.Disk, Kind: redoubt.KindCopy, Extent: redoubt.Extent{Len: redoubt.SectorSize}}})
}

// WriteSeed writes the disks as a seed while clients go on using them. It changes nothing.
func (g *Group) WriteSeed(ctx context.Context, out io.Writer) error {
	if err := g.supports(opSeed, string(g.cfg.Name)); err != nil {
		return err
	}
	if _, _, complete := g.copy.Progress(); complete && g.secondary() != nil {
		return &redoubt.Error{Op: opSeed, Object: string(g.cfg.Name), Err: fmt.Errorf("the group's first copy is already complete: %w", redoubt.ErrState),
			Hint: "a seed only replaces the first copy; to write a recovery point as an image, use redoubt export --to"}
	}
	var siteKey secret.PublicKey
	if g.host.SeedKey != nil {
		key, err := g.host.SeedKey(ctx)
		if err != nil {
			return err
		}
		siteKey = key
	}
	id := g.authority.identity()
	h := seed.Header{Group: g.cfg.Name, UUID: id.UUID, Source: g.host.Name, Written: g.host.Now().UTC(), Disks: id.members()}
	for _, d := range numbered(id.Disks, id.Joining...) {
		h.Without = append(h.Without, d.Name)
	}
	return seed.Write(ctx, out, h, siteKey, g.disks)
}
