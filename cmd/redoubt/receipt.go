package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func receiptCommand(a *app) *cobra.Command {
	var maxWrites uint32
	var own bool
	c := &cobra.Command{
		Use: "receipt GROUP", Short: "list the writes that the last unplanned failover lost", Args: args("GROUP"),
		Long: `Until the old host is reachable again, the receipt is incomplete and shows only the losses known to the
secondary site. Afterwards it lists every lost write with its LSN, time, disk, offset and length.

A host asks a node for the receipt. If none answers, it prints its own list with a warning.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).GetLossReceipt, &adminv1.GetLossReceiptRequest{Group: args[0], MaxWrites: maxWrites, Own: own},
				func(w io.Writer, r *adminv1.GetLossReceiptResponse) { printReceipt(w, r.GetReceipt(), maxWrites) })
		}),
	}
	c.Flags().Uint32Var(&maxWrites, "max", defaultListedWrites, "maximum number of lost writes to list (at most 100000)")
	c.Flags().BoolVar(&own, "own", false, "on a host, list only what its own journal has, without asking a node")
	return c
}

func lost(r *adminv1.LossReceipt) string {
	all := r.GetRecords() + r.GetGivenUp() + r.GetKeptElsewhere()
	switch {
	case !r.GetComplete() && r.GetSnapshotCapture():
		return "everything that the VM wrote after the last write kept"
	case !r.GetComplete():
		return fmt.Sprintf("at least %d writes", all)
	case r.GetGivenUp() > 0:
		return fmt.Sprintf("up to %d writes; the size is known only for the newest %d, which contain %s", all, r.GetRecords(), iec(r.GetBytes()))
	case r.GetKeptElsewhere() > 0:
		return fmt.Sprintf("%d writes; this host has only the newest %d, which contain %s", all, r.GetRecords(), iec(r.GetBytes()))
	}
	return fmt.Sprintf("%d writes, %s", r.GetRecords(), iec(r.GetBytes()))
}

// unknownSince labels the time after which nothing is known of a host's writes.
func unknownSince(snapshots bool) string {
	if snapshots {
		return "last stored snapshot"
	}
	return "last contact with the host"
}

// mostListedWrites is the limit of --max, and defaultListedWrites stands for 0.
const mostListedWrites, defaultListedWrites = 100_000, 1000

// printReceipt prints the answer to a request for up to maxWrites writes.
func printReceipt(w io.Writer, r *adminv1.LossReceipt, maxWrites uint32) {
	listed := uint64(len(r.GetWrites()))
	unlisted := r.GetRecords() - min(listed, r.GetRecords())
	cutByMax := listed >= uint64(min(cmp.Or(maxWrites, defaultListedWrites), mostListedWrites))
	// A receipt whose older writes were pruned has their ranges, but not the time of the first.
	pruned := r.GetTruncated() && !r.GetComplete() && r.GetFirstTime() == nil && len(r.GetDisks()) > 0 && unlisted > 0
	complete := "yes: all lost writes were counted from the old host's journal"
	last := join(position(r.GetOldHead()), stamp(r.GetOldHeadTime()))
	switch {
	case r.GetComplete() && r.GetKeptElsewhere() > 0:
		complete = "NO: this host lists only the newest lost writes. For the whole receipt, run redoubt failover receipt " + r.GetGroup() + " at the secondary site"
	case r.GetComplete() && len(r.GetMissingDisks()) > 0:
		complete = "yes, except for earlier writes to the missing disks"
	case r.GetComplete():
	case r.GetSnapshotCapture():
		last = "unknown"
		complete = "NO: the VM's writes since its last snapshot are lost too, and cannot be listed. Reverse replication saves the changed blocks as a branch"
	case r.GetUnknownSince() == nil:
		complete = "NO: more writes may have been lost, although the old host has reported what it has. That happens if its journal was lost or no longer has the writes, if the site has pruned them, if a VM was writing to a snapshot overlay, or if the failover was from one secondary node to another"
	default:
		complete = "NO: more writes may have been lost. The old host reports the rest when it reconnects. The receipt stays incomplete if that host's journal is lost or no longer has the writes, if the site has pruned them, if a VM was writing to a snapshot overlay, or if the failover was from one secondary node to another"
	}
	contact, unflushed := unknownSince(r.GetSnapshotCapture()), ""
	if r.ReplacedNode != nil {
		contact = "last contact with " + cmp.Or(r.GetReplacedNode(), "the replaced node")
	}
	if len(r.GetUnflushed()) > 0 {
		unflushed = ", and any data in the caches that were not flushed"
	}
	fields(w,
		"group", r.GetGroup(),
		"complete", complete,
		"last write kept", join(position(r.GetFork()), stamp(r.GetForkTime())),
		"last write on the host", last,
		contact, stamp(r.GetUnknownSince()),
		"lost", lost(r)+unflushed,
		"not flushed", strings.Join(r.GetUnflushed(), "; "),
		"disks missing entirely", strings.Join(slices.Sorted(maps.Values(r.GetMissingDisks())), ", "),
		"from", stamp(r.GetFirstTime()),
		"to", stamp(r.GetLastTime()),
		"saved as a branch in", r.GetBranch(),
	)
	for _, id := range slices.Sorted(maps.Keys(r.GetBranchWrites())) {
		fmt.Fprintf(w, "branch %s has %d of the lost writes\n", id, r.BranchWrites[id])
	}
	if n := r.GetKeptElsewhere(); n > 0 {
		fmt.Fprintf(w, "%d older lost writes, after position %s, are not listed: they are no longer in the host's journal, but the secondary site keeps them as a branch of epoch %d\n",
			n, position(r.GetFork()), r.GetFork().GetEpoch())
	}
	if n := r.GetGivenUp(); n > 0 && !r.GetComplete() {
		fmt.Fprintf(w, "%d older lost writes, after position %s, are not listed: they are no longer in the host's journal\n", n, position(r.GetFork()))
	} else if n > 0 {
		fmt.Fprintf(w, "%d older lost writes, after position %s, are not listed: the host's journal was full and dropped them; the byte ranges listed for each disk include their changes\n",
			n, position(r.GetFork()))
	}
	names := map[uint32]string{}
	for _, d := range r.GetDisks() {
		names[d.Disk] = d.Name
	}
	if len(r.GetDisks()) > 0 {
		fmt.Fprintln(w)
		t := newTable(w, "DISK", "BYTES", "EXTENTS")
		for _, d := range r.GetDisks() {
			t.row(d.Name, iec(d.Bytes), number(uint64(len(d.Extents))))
		}
		t.flush()
	}
	if len(r.GetWrites()) > 0 {
		fmt.Fprintln(w)
		t := newTable(w, "LSN", "TIME", "DISK", "KIND", "OFFSET", "LENGTH")
		for _, x := range r.GetWrites() {
			t.row(number(x.Lsn), stamp(x.GetTime()), names[x.Disk], x.Kind, fmt.Sprint(x.GetExtent().GetOff()), fmt.Sprint(x.GetExtent().GetLen()))
		}
		t.flush()
	}
	switch {
	case !r.GetTruncated():
	case pruned && cutByMax:
		fmt.Fprintf(w, "%d writes are not listed; raise --max to list those that the site has not pruned\n", unlisted)
	case pruned:
		fmt.Fprintf(w, "%d older writes cannot be listed one by one, because the site has pruned them or never stored them\n", unlisted)
	case listed == 0:
		fmt.Fprintln(w, "the lost writes cannot be listed now: the host is unreachable, or their recovery points are unavailable")
	case unlisted > 0 && cutByMax:
		fmt.Fprintf(w, "… and %d more; raise --max to list them\n", unlisted)
	case unlisted > 0:
		fmt.Fprintf(w, "… and %d more, which cannot be listed now\n", unlisted)
	}
}
