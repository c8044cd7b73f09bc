package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/index"
)

func indexCommand(a *app) *cobra.Command {
	dump := &cobra.Command{
		Use: "dump DIR", Short: "print one line for each sorted run (batch of entries) in the index", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error {
			return a.printDump(args[0], func(w io.Writer) error { return index.Dump(vfs.OS, args[0], w) })
		}),
	}
	verify := &cobra.Command{
		Use: "verify DIR", Short: "check the checksums and the order of all index entries", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error { return verifyIndex(a, args[0]) }),
	}
	return parent("index", "inspect a node's block index offline (DIR is DATA_DIR/target/index)", dump, verify)
}

type indexReport struct {
	Dir     string   `json:"dir"`
	Files   int      `json:"files"`
	Runs    int      `json:"runs"`
	Entries uint64   `json:"entries"`
	Bytes   uint64   `json:"bytes"`
	Damage  []string `json:"damage"`
}

func verifyIndex(a *app, dir string) error {
	r, err := index.Verify(vfs.OS, dir)
	if err != nil {
		return err
	}
	if r.Files == 0 {
		return &redoubt.Error{Op: "read index", Object: dir, Err: redoubt.ErrNotFound, Hint: "the directory has no *.runs files; a node keeps its index in DATA_DIR/target/index"}
	}
	out := indexReport{dir, r.Files, r.Runs, r.Entries, r.Bytes, append([]string{}, r.Damage...)}
	bad := damage(nil, "verify index", dir, len(out.Damage), "run redoubt node scrub NODE --now to rebuild the damaged index from the shards")
	if a.json {
		return errors.Join(a.printJSON(out), bad)
	}
	fmt.Fprintf(a.out, "%d index entries in %d sorted runs and %d files, %s\n", r.Entries, r.Runs, r.Files, iec(r.Bytes))
	for _, d := range out.Damage {
		fmt.Fprintln(a.out, "damage:", d)
	}
	return bad
}
