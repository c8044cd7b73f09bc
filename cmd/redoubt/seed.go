package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/seed"
)

func seedCommand(a *app) *cobra.Command {
	c := parent("seed", "carry the first copy to the secondary site as a file", seedExportCommand(a), seedVerifyCommand(a), seedImportCommand(a))
	c.Example = `  redoubt seed export shop /mnt/usb/shop.seed    # on the host
  redoubt seed import /mnt/usb/shop.seed --wait  # on a node`
	return c
}

func seedVerifyCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Short: "verify a seed file and show its group and disks; needs no daemon", Args: args("FILE"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			r, err := a.verifySeed(c.Context(), f)
			if err != nil {
				return err
			}
			return a.showSeed(r)
		}),
	}
}

func (a *app) verifySeed(ctx context.Context, in io.Reader) (*seed.Reader, error) {
	r, err := seed.NewReader(in)
	if err != nil {
		return nil, err
	}
	for _, d := range r.Without {
		a.warn([]string{"disk " + d + " is not in the seed, because it was added after the group was created; it will be copied over the network"})
	}
	return r, r.Verify(ctx, a.seedProgress())
}

// seedProgress returns what says, every few seconds, how much of a seed has passed.
func (a *app) seedProgress() func(bytes uint64) {
	said := time.Now()
	return func(bytes uint64) {
		if !a.json && time.Since(said) >= 5*time.Second {
			said = time.Now()
			fmt.Fprintf(a.err, "processed %s of the seed so far\n", iec(bytes))
		}
	}
}

func (a *app) showSeed(r *seed.Reader) error {
	return a.show(r, func(w io.Writer) {
		encryption := "not encrypted"
		if r.Encrypted {
			encryption = "encrypted"
		}
		fmt.Fprintf(w, "seed of group %s on host %s, written %s: %s, %s, the file is complete\n", r.Group, r.Source, r.Written.Format(time.RFC3339), iec(r.Bytes), encryption)
		for _, d := range r.Disks {
			fmt.Fprintf(w, "  disk %s, %s\n", d.Name, iec(d.Size))
		}
	})
}
