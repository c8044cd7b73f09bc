package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/segment"
)

func segmentCommand(a *app) *cobra.Command {
	dump := &cobra.Command{
		Use: "dump DIR", Short: "print one line for each shard", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error {
			return a.printDump(args[0], func(w io.Writer) error { return segment.Dump(vfs.OS, args[0], w) })
		}),
	}
	verify := &cobra.Command{
		Use: "verify DIR", Short: "check the checksums of all shards", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error { return verifySegments(a, args[0]) }),
	}
	return parent("segment", "inspect a node's shard log offline (DIR is DATA_DIR/target/shards)", dump, verify)
}

type segmentReport struct {
	Dir     string          `json:"dir"`
	Files   int             `json:"files"`
	Shards  int             `json:"shards"`
	Deleted int             `json:"deleted"`
	Bytes   int64           `json:"bytes"`
	Damage  []segmentDamage `json:"damage"`
}

type segmentDamage struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	Length int64  `json:"length"`
	Reason string `json:"reason"`
}

func verifySegments(a *app, dir string) error {
	r, err := segment.Verify(vfs.OS, dir)
	if err != nil {
		return err
	}
	out := segmentReport{Dir: dir, Files: r.Files, Shards: r.Shards, Deleted: r.Deleted, Bytes: r.Bytes, Damage: []segmentDamage{}}
	for _, d := range r.Damage {
		out.Damage = append(out.Damage, segmentDamage{d.File, d.Off, d.Len, d.Reason})
	}
	bad := damage(nil, "verify shard log", dir, len(out.Damage), "run redoubt node scrub NODE --now to rebuild corrupt shards from the other nodes; a rebuilt shard is still reported here until its old space is freed")
	if a.json {
		return errors.Join(a.printJSON(out), bad)
	}
	fmt.Fprintf(a.out, "%d shards in %d files, %s, %d shards deleted\n", r.Shards, r.Files, iec(uint64(r.Bytes)), r.Deleted)
	for _, d := range out.Damage {
		fmt.Fprintf(a.out, "damage: %s at offset %d, %d bytes: %s\n", d.File, d.Offset, d.Length, d.Reason)
	}
	return bad
}
