package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
)

func exportCommand(a *app) *cobra.Command {
	list := &cobra.Command{
		Use: "list [GROUP]", Short: "list the recovery points that are open as disks on this node", Args: args("[GROUP]"),
		Long: "The column HELD is the node's disk space taken by writes to the open disks and by data that\nhas been copied to the node. LOCAL is the progress of that copy.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ListExports, &adminv1.ListExportsRequest{Group: optional(args, 0)},
				func(w io.Writer, r *adminv1.ListExportsResponse) { printExports(w, r.Exports) })
		}),
	}
	var x exportTo
	c := parent("export", "write a recovery point to an image file, or list open recovery points", list, exportDecrypt(a))
	c.Use = "export --to FILE GROUP/DISK"
	c.Long = `Writes a disk at a recovery point into a local image file. All data is verified against the checksums
computed when it was first written. FILE appears only when it is complete and durable. --timeout is an idle
timeout: it limits each wait for data from the node, not the duration of the export.`
	x.flags(c)
	c.RunE = a.runE(func(c *cobra.Command, given []string) error {
		if x.to == "" {
			a.started = false // an error is one of usage
			if len(given) == 1 && strings.Contains(given[0], "/") {
				return usage(c, "redoubt export --to FILE "+given[0], "--to is missing")
			}
			return needsSubcommand(c, given)
		}
		if err := args("GROUP/DISK")(c, given); err != nil {
			a.started = false
			return err
		}
		return x.run(c.Context(), a, given[0])
	})
	return c
}

func printExports(w io.Writer, xs []*adminv1.Export) {
	t := newTable(w, "ID", "GROUP", "KIND", "POINT", "TIME", "HELD", "LOCAL", "NODE", "SOCKET")
	for _, x := range xs {
		t.row(x.Id, x.Group, x.Kind, position(x.Position), stamp(x.Time), iec(x.OverlayBytes), local(x.Hydration), x.Node, x.Socket)
	}
	t.flush()
	for _, x := range xs {
		printShares(w, "iSCSI shares of "+x.Id, sharing.Of(x.Disks))
	}
}

// local says how much of an export needs no other node.
func local(h *adminv1.Hydration) string {
	switch {
	case h == nil:
		return ""
	case h.Complete:
		return "all"
	}
	s := fmt.Sprintf("%.1f%%", min(100*float64(h.DoneBytes)/float64(max(h.TotalBytes, 1)), 99.9)) // never rounded up to all
	if h.Error != "" {
		s += " (" + h.Error + ")"
	} else if h.Hint != "" {
		s += " (paused)"
	}
	return s
}

// hydrationLines describes the copies of failed-over disks to this node that are not complete.
func hydrationLines(xs []*adminv1.Export) (lines []string) {
	for _, x := range xs {
		h := x.GetHydration()
		if x.Kind != "failover" || h == nil || h.Complete {
			continue
		}
		line := fmt.Sprintf("%s: copying the disks to this node, %s of %s done (%s)", x.Group, iec(h.DoneBytes), iec(h.TotalBytes), percent(h.DoneBytes, h.TotalBytes))
		if h.Error != "" {
			line += "; cannot copy the rest at present: " + h.Error
		} else if h.Hint != "" {
			line += "; paused: " + h.Hint
		}
		lines = append(lines, line)
	}
	return lines
}

// printExport tells where the disks of a fresh export are.
func printExport(w io.Writer, x *adminv1.Export) {
	if x.GetPlacement().GetRunner() != "" { // the disks are the machine's
		printPlacement(w, x.Placement)
		return
	}
	fields(w, "export", x.GetId(), "node", x.GetNode(), "socket", x.GetSocket())
	printDisks(w, x.GetDisks())
	if shares := sharing.Of(x.GetDisks()); len(shares) > 0 { // Mounting a disk that an initiator uses would damage it.
		printConnect(w, shares...)
	} else if len(x.GetMountCommands()) > 0 {
		fmt.Fprintf(w, "\nto mount the disks, run this as root on %s:\n  %s\nto unmount them:\n  %s\n",
			x.Node, strings.Join(x.MountCommands, "\n  "), strings.Join(x.UnmountCommands, "\n  "))
	}
}
