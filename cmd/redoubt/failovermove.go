package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/policy"
)

func failoverMoveCommand(a *app) *cobra.Command {
	var to string
	c := groupCall(a, "move GROUP", "move the production disks of a failed-over group to another node",
		`No write is lost. Requests wait while the disks move, usually for less than a second. VMs at a runner and disks
attached with "disk attach" keep running.`,
		(*admin.Client).MoveProduction,
		func(g string) *adminv1.MoveProductionRequest {
			return &adminv1.MoveProductionRequest{Group: g, Node: strings.TrimPrefix(to, "target/")} // as status prints it
		},
		func(w io.Writer, r *adminv1.MoveProductionResponse) {
			if to := r.Export.GetNode(); to == r.From {
				fmt.Fprintf(w, "%s already serves the disks\n", to)
			} else {
				fields(w, "moved", "from "+r.From+" to "+to, "epoch", number(r.Epoch), "requests paused", millis(r.PausedMs))
			}
			fmt.Fprintln(w)
			printExport(w, r.Export)
		})
	c.Flags().StringVar(&to, "to", "", "node that will serve the disks (default: Redoubt chooses one)")
	return c
}

// productionNotes describes the production disks at the secondary site, if they are there.
func productionNotes(n *adminv1.NodeInfo, p *adminv1.Production) (out []string) {
	add := func(format string, v ...any) { out = append(out, fmt.Sprintf(format, v...)) }
	switch {
	case p == nil:
		return nil
	case p.Standby != "" && p.TakeoverError != "":
		add("a flush stores writes on the site, so all requests wait while it has no quorum; standby %s cannot take over: %s", p.Standby, p.TakeoverError)
	case p.Standby != "":
		add("a flush stores writes on the site; standby %s takes over if %s fails", p.Standby, p.Node)
	case p.Flush == policy.FlushSite:
		add("a flush stores writes on the site; there is no standby yet")
	case p.WantedFlush == policy.FlushSite:
		add("a flush stores writes only on %s, because storing them on the site needs three upgraded nodes and parity shards", p.Node)
	default:
		add("a flush stores writes only on %s, and no node takes over automatically (policy key %s)", p.Node, policy.KeyFlush)
	}
	if p.TakenOver && n.GetNow().AsTime().Sub(p.Moved.AsTime()) < 24*time.Hour {
		add("%s took over from %s %s ago; clients from before then must be restarted, as after a power cut", p.Node, p.From, age(n.GetNow(), p.Moved))
	}
	if note := moveNote(p); note != "" {
		add("%s", note)
	}
	return out
}

// moveNote describes a move of the production disks that is in progress or has failed, or returns "".
func moveNote(p *adminv1.Production) string {
	switch {
	case p.GetMovingTo() != "":
		return "the production disks are moving to " + p.MovingTo
	case p.GetMoveError() != "":
		return "the production disks could not be moved: " + p.MoveError
	}
	return ""
}
