package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Repair says what a repair of the source from the secondary has done.
type Repair struct {
	Bytes  uint64 // that were rewritten
	Branch string // that has their earlier content
}

// repairTries is how often a range is fetched again because a client has just written to it.
const repairTries = 20

var errWrittenMeanwhile = fmt.Errorf("a client keeps writing to a range that differs between the sites: %w", redoubt.ErrUnavailable)

// requestRepair does Group.StartRepair.
func (v *verifier) requestRepair() error {
	if v.authority.Role().Mode != ModeWriter {
		return &redoubt.Error{Op: opRepair, Object: string(v.cfg.Name), Err: fmt.Errorf("this host is not the group's writer: %w", redoubt.ErrState),
			Hint: "after a failover, reverse replication repairs this host's disks: run redoubt reverse " + string(v.cfg.Name) + " --wait"}
	}
	if err := v.supports(opRepair, string(v.cfg.Name)); err != nil {
		return err
	}
	return v.request(passRepair)
}

// confirmHistory fails unless the secondary says that this host continues the stored history. Otherwise
// a position can name other writes at each site, and a repair would mix the two histories.
func (v *verifier) confirmHistory(ctx context.Context) error {
	w, err := v.contact.askOf(ctx, nil, nil)
	if err != nil {
		return err
	}
	unprotected := w.State == stateUnprotected || v.authority.held().State == stateUnprotected
	if unprotected || w.Lost != "" || w.Epoch != v.authority.Role().Epoch {
		return &redoubt.Error{Op: opRepair, Object: string(v.cfg.Name), Err: obstacle("this host is not replicating the history that the secondary site has stored"),
			Hint: "nothing was changed; to get data back, open a recovery point with redoubt export"}
	}
	return nil
}

// repair saves the blocks that differ as a branch, and then writes the secondary's content to them.
func (v *verifier) repair(ctx context.Context, c *compare.Client, o compare.Options) error {
	if err := v.confirmHistory(ctx); err != nil {
		return err
	}
	var differing []compare.DiskExtent
	o.OnDiffer = func(x compare.DiskExtent) { differing = compare.AppendExtent(differing, x, compare.MaxSaved) }
	found, err := compare.VerifyPart(ctx, c, o, compare.Place{}, 0)
	if err != nil || len(differing) == 0 {
		return err
	}
	if found.ChangedRemotely > 0 {
		return &redoubt.Error{Op: opRepair, Object: string(v.cfg.Name), Err: fmt.Errorf("%d blocks differ because the secondary site's copy has changed, not this host's disks: %w", found.ChangedRemotely, redoubt.ErrState),
			Hint: "nothing was changed; redoubt resync " + string(v.cfg.Name) + " sends this host's content to the secondary site"}
	}
	branch, err := v.branches.saveDiffering(ctx, found.At, differing)
	if err != nil {
		return err
	}
	v.log.Warn("overwriting the differing blocks with the secondary site's content", "blocks", found.Differing, "branch", branch)
	for _, x := range differing {
		for rest := x.Extent; !rest.Empty(); {
			x.Extent = redoubt.Extent{Off: rest.Off, Len: min(rest.Len, compare.MaxRead)}
			if err := v.restore(ctx, c, o, x); err != nil {
				return err
			}
			rest.Off, rest.Len = x.Extent.End(), rest.Len-x.Extent.Len
			v.mu.Lock()
			v.st.Repaired = Repair{Bytes: v.st.Repaired.Bytes + x.Extent.Len, Branch: branch}
			v.mu.Unlock()
		}
	}
	return nil
}

// restore writes what the newest recovery point has in x. It never overwrites a later write.
func (v *verifier) restore(ctx context.Context, c *compare.Client, o compare.Options, x compare.DiskExtent) (err error) {
	for range repairTries {
		if err = v.restoreOnce(ctx, c, o, x); !errors.Is(err, errWrittenMeanwhile) {
			break
		}
		_ = uptime.Sleep(ctx, lookAgain)
	}
	return err
}

func (v *verifier) restoreOnce(ctx context.Context, c *compare.Client, o compare.Options, x compare.DiskExtent) error {
	point, err := c.Open(compare.Ask{Group: o.Group, UUID: o.UUID})
	if err != nil {
		return err
	}
	if point.At.Epoch != o.Writes.Newest().Epoch {
		return &redoubt.Error{Op: opRepair, Object: string(o.Group), Err: fmt.Errorf("a new epoch (%d) began during the operation: %w", point.At.Epoch, redoubt.ErrState)}
	}
	data, err := c.Read(0, x)
	if err != nil {
		return err
	}
	seen := point.At.LSN
	untouched := func() (err error) {
		touched := false
		seen, err = o.Writes.Since(seen, func(d redoubt.DiskID, e redoubt.Extent) {
			touched = touched || d == x.Disk && !e.Intersect(x.Extent).Empty()
		})
		if err == nil && touched {
			err = errWrittenMeanwhile
		}
		return err
	}
	if err := untouched(); err != nil { // first without holding up the clients
		return err
	}
	return v.disks.WriteIf(ctx, x.Disk, data, x.Extent.Off, untouched)
}
