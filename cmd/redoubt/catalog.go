package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/cluster"
)

func catalogCommand(a *app) *cobra.Command {
	dump := &cobra.Command{
		Use: "dump DIR", Short: "print the node's identity, Raft state, snapshots and Raft log as JSON documents", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error { return cluster.Dump(args[0], raw(a.out)) }),
	}
	verify := &cobra.Command{
		Use: "verify DIR", Short: "check the catalog's snapshots, Raft log and state files, up to the first corrupt entry", Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error {
			r, err := cluster.Verify(args[0])
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(struct {
					Dir string `json:"dir"`
					cluster.Report
				}{args[0], r})
			}
			fmt.Fprintf(a.out, "node %s in Raft term %d: %d snapshots, %d log entries from index %d to %d\n", r.Node, r.Term, r.Snapshots, r.Entries, r.FirstIndex, r.LastIndex)
			if r.TornBytes > 0 {
				fmt.Fprintf(a.out, "note: the Raft log ends with %s of an incomplete write, which was never acknowledged\n", iec(uint64(r.TornBytes)))
			}
			return nil
		}),
	}
	return parent("catalog", "inspect a node's copy of the catalog offline (DIR is DATA_DIR/cluster)", dump, verify)
}
