package main

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
)

func nodeAloneCommand(a *app) *cobra.Command {
	var sure bool
	c := &cobra.Command{
		Use: "alone DIR", Short: "turn the last surviving node into a one-node cluster, offline",
		Long: `Use this when the secondary site has permanently lost its quorum. Stop redoubtd on the surviving node and pass
its data_dir as DIR. When redoubtd starts again, this node is the only member of the cluster. Never start the
other nodes again: two of them could form a second cluster and accept writes from the hosts. Without
--others-are-lost, the command only reports how much data would be readable, and exits with 4.`,
		Args: args("DIR"),
		RunE: a.runE(func(_ *cobra.Command, args []string) error { return goAlone(a, args[0], sure) }),
	}
	c.Flags().BoolVar(&sure, "others-are-lost", false, "confirm that the other nodes are lost and will never be started again")
	return c
}

func goAlone(a *app, dataDir string, sure bool) error {
	dir := filepath.Join(dataDir, "cluster")
	c, err := cluster.ReadCatalog(dir)
	if err != nil {
		return err
	}
	out := struct {
		Node     string   `json:"node"`
		Lost     []string `json:"lost"` // nodes that count as removed
		Readable uint64   `json:"readable_segments"`
		Segments uint64   `json:"segments"`
		Done     bool     `json:"done"`
	}{Node: string(c.ID), Lost: []string{}, Done: sure}
	for _, n := range c.Catalog.Nodes() {
		if n.ID != c.ID && n.State.Member() {
			out.Lost = append(out.Lost, string(n.ID))
		}
	}
	out.Readable, out.Segments = c.Catalog.ReadableAt(c.ID)
	if sure {
		if err := keyring.KeepForNextCluster(dataDir); err != nil {
			return err
		}
		if err := cluster.Alone(dir, slog.New(slog.NewTextHandler(a.err, &slog.HandlerOptions{Level: slog.LevelWarn}))); err != nil {
			return err
		}
	}
	if a.json {
		err = a.printJSON(out)
	} else {
		fields(a.out, "node", out.Node, "lost", strings.Join(out.Lost, ", "), "data", fmt.Sprintf("%d of %d segments can be read without the lost nodes", out.Readable, out.Segments))
	}
	if err == nil && !sure {
		return &redoubt.Error{Op: "form a one-node cluster from", Object: out.Node, Err: fmt.Errorf("the loss of the other nodes is not confirmed, so nothing was changed: %w", redoubt.ErrState),
			Hint: "if the other nodes will never be started again, repeat the command with --others-are-lost"}
	}
	if !a.json && err == nil {
		fmt.Fprintf(a.out, "start redoubtd on %s, then add new nodes; see docs/emergency/quorum-lost.md\n", out.Node)
	}
	return err
}
