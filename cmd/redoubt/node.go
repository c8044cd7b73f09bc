package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func nodeCommand(a *app) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Short: "list the nodes with their state, storage use and the groups that they own", Args: args(),
		Long: "An asterisk marks the node that answered. DOMAIN is the failure domain, such as a rack.",
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			st, err := ask(c.Context(), a, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
			if err != nil {
				return err
			}
			only := &adminv1.GetStatusResponse{Node: st.Node, Cluster: st.Cluster}
			return a.show(only, func(w io.Writer) { printNodes(w, only) })
		}),
	}
	return parent("node", "manage the nodes of the secondary site", list,
		nodeAddCommand(a), nodeDrainCommand(a), nodeReplaceCommand(a), nodeRemoveCommand(a), nodeAloneCommand(a), scrubCommand(a))
}

func printNodes(w io.Writer, st *adminv1.GetStatusResponse) {
	if n := st.GetNode(); len(st.Cluster) == 0 && slices.Contains(n.GetRoles(), "target") {
		fmt.Fprintf(w, "this node is not in a cluster yet. If it uses target.bootstrap, start redoubtd on the other nodes listed there. If it uses target.join, run this on an existing node: redoubt node add %s\n", n.GetName())
		return
	}
	t := newTable(w, "NODE", "STATE", "DOMAIN", "ADDRESS", "ALIVE", "ROLE", "CONTACT", "RAFT INDEX", "SHARDS", "STORED", "FREE", "OWNS").
		optional("RAFT INDEX", "SHARDS", "DOMAIN", "OWNS", "ADDRESS")
	for _, n := range st.Cluster {
		alive, role := "NO", "" // a dead leader is none, whatever it said last
		if n.Alive {
			alive, role = "yes", n.Role
		}
		name, contact := n.Id, age(st.GetNode().GetNow(), n.LastContact)
		if n.Self {
			name, contact = name+" *", ""
		}
		state := n.State
		if n.Failed != "" {
			state += ", FAILED"
		}
		free := ""
		if n.FreeBytes != nil {
			free = iec(n.GetFreeBytes())
		}
		switch n.Room {
		case "low":
			free += ", LOW"
		case "none":
			free += ", FULL"
		}
		t.row(name, state, n.Domain, n.Address, alive, role, contact, number(n.RaftIndex), number(n.Shards), iec(n.ShardBytes), free, strings.Join(n.Groups, ", "))
	}
	t.flush()
	led := slices.ContainsFunc(st.Cluster, func(n *adminv1.ClusterNode) bool { return n.Leader })
	for _, n := range st.Cluster {
		if awaited := !n.Alive && n.State != states.NodeRemoved && n.Address != ""; awaited && !led {
			fmt.Fprintf(w, "the cluster has no leader; trying to reach node %s at %s\n", n.Id, n.Address)
		}
		if n.Failed != "" {
			owns := "the node owns no groups"
			if len(n.Groups) > 0 {
				owns = strings.Join(n.Groups, ", ") + " will move to another node as soon as one is available"
			}
			fmt.Fprintf(w, "%s: FAILED, the node accepts no new shards; %s: %s\n", n.Id, owns, n.Failed)
			fmt.Fprintf(w, "%s: hint: %s\n", n.Id, n.FailedHint)
		}
	}
}
