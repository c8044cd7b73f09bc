package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/seed"
)

func seedImportCommand(a *app) *cobra.Command {
	var wait bool
	c := &cobra.Command{
		Use: "import FILE", Short: "import a seed file, so that the host sends only the blocks that differ", Args: args("FILE"),
		Long: `Run it on a node. Recovery points appear when the host has compared its disks with the seed by
checksums. If the command is interrupted, run it again to continue.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			r, err := seed.NewReader(f)
			if err != nil {
				return err
			}
			got, err := a.importSeed(c.Context(), r)
			if err == nil && wait {
				err = a.awaitFirstPoint(c.Context(), string(r.Group))
			}
			if err != nil {
				return err
			}
			return a.show(got, func(w io.Writer) {
				switch {
				case got.Stored == 0:
					fmt.Fprintf(w, "this seed was already imported into group %s; nothing was changed\n", r.Group)
				case wait:
					fmt.Fprintf(w, "%s: %s imported and compared with the host's disks; recovery points are available\n", r.Group, iec(r.Bytes))
				default:
					fmt.Fprintf(w, "%s: %s imported; there is no recovery point until %s has compared its disks with the seed; run redoubt status on that host to see the progress\n", r.Group, iec(r.Bytes), r.Source)
				}
			})
		}),
	}
	c.Flags().BoolVar(&wait, "wait", false, "wait for the first recovery point")
	return c
}

// seedPart is how many deltas a call carries: so many of seed.MaxDelta fit into a message.
const seedPart = 3

// importSeed sends what the secondary does not have yet, part by part.
func (a *app) importSeed(ctx context.Context, r *seed.Reader) (*adminv1.ImportSeedResponse, error) {
	if err := r.Unlock(func(l *seed.Lock) (secret.Key, error) { return a.unlockSeed(ctx, l) }); err != nil {
		return nil, err
	}
	part := &adminv1.ImportSeedRequest{Group: string(r.Group), Uuid: r.UUID, Id: r.ID}
	progress := a.seedProgress()
	for {
		got, err := ask(ctx, a, (*admin.Client).ImportSeed, part)
		if err != nil || got.Over {
			return got, err
		}
		for part.First, part.Deltas = got.Stored, nil; len(part.Deltas) < seedPart && !part.Last && ctx.Err() == nil; progress(r.Bytes) {
			switch b, err := r.Next(); {
			case errors.Is(err, io.EOF):
				part.Last = true
			case err != nil:
				return nil, err
			case r.Deltas > got.Stored:
				part.Deltas = append(part.Deltas, b)
			}
		}
	}
}

func (a *app) unlockSeed(ctx context.Context, l *seed.Lock) (secret.Key, error) {
	r, err := ask(ctx, a, (*admin.Client).UnlockSeed, &adminv1.UnlockSeedRequest{Group: string(l.Group), HeaderSha256: l.Digest, LockedKey: l.Key})
	var key secret.Key
	if errors.Is(err, redoubt.ErrVersion) {
		return key, &redoubt.Error{Op: "decrypt the seed file of group", Object: string(l.Group), Err: redoubt.NewRemoteError("the node is too old to read encrypted seeds", redoubt.ErrVersion),
			Hint: "upgrade the node and restart redoubtd, or import the seed on a node that has been upgraded"}
	}
	copy(key[:], r.GetKey()) // The reader notices a wrong key.
	return key, err
}

// awaitFirstPoint waits for the comparison that follows an import. The node that is asked
// may hear of its beginning a moment after the owner.
func (a *app) awaitFirstPoint(ctx context.Context, group string) error {
	for ctx, w := range a.poll(ctx, "the first recovery point of "+group, group, 100*time.Millisecond) {
		_, g, err := a.findGroup(ctx, group)
		if err != nil {
			return err
		}
		if g.State != states.InitialSync && !g.GetDelays().GetSeeding() {
			w.end()
			return a.awaitResync(ctx, group)
		}
	}
	return context.Cause(ctx)
}
