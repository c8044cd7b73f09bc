package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
)

func shareCommand(a *app) *cobra.Command {
	r := &adminv1.ShareDiskRequest{}
	var secretFile string
	c := &cobra.Command{
		Use: "share GROUP DISK", Short: "share a disk over iSCSI, for example with a Windows server", Args: args("GROUP", "DISK"),
		Long: `On the host, as root, it shares the disk now and after every restart. On a node, it names the
initiators that get the disk after a failover or, with --test, in a test failover. Once the disk
is shared, this command or the failover prints the PowerShell commands that connect.

Each run replaces the share's settings, but keeps its CHAP secret unless you give a new one. The
first run generates a secret, which is shown only once. The CHAP user name is the initiator's name.
It refuses a disk that has other clients, and settings that would cut off a logged-in initiator.
A share admits several initiators only if its group has the setting nbd.shared.

The target's name changes at each failover, failback, rollback, takeover and test, so initiators
must then be connected again. It also changes when the node that serves the disk reboots. It stays
the same across moves, restarts of redoubtd, and reboots of the host.`,
		RunE: a.runE(func(c *cobra.Command, args []string) (err error) {
			if len(r.Initiators) == 0 {
				return usage(c, "add --initiator IQN; on Windows, (Get-InitiatorPort -ConnectionType iSCSI).NodeAddress shows the name", "no initiator is named")
			}
			if c.Flags().Changed("secret-file") {
				if r.Secret, err = readPassword(c, secretFile, "CHAP secret: "); err != nil {
					return err
				} else if r.Secret == "" {
					return usage(c, "give one; without --secret-file, a share keeps its secret, and a new share gets a random one", "the secret is empty")
				}
			}
			r.Group, r.Disk = args[0], args[1]
			return askAndShow(c.Context(), a, (*admin.Client).ShareDisk, r, func(w io.Writer, o *adminv1.ShareDiskResponse) {
				when := "is shared"
				if o.Share.Test {
					when = "will be shared in test failovers"
				} else if o.Share.State == sharing.StateStored {
					when = "will be shared, whenever it is production at this site,"
				}
				fmt.Fprintf(w, "disk %s of group %s %s with %s\n", r.Disk, r.Group, when, strings.Join(o.Share.Initiators, ", "))
				if o.Secret != "" {
					fmt.Fprintf(w, "\nCHAP secret, which is not shown again: %s\n", o.Secret)
				}
				printConnect(w, o.Share)
			})
		}),
	}
	f := c.Flags()
	f.StringArrayVar(&r.Initiators, "initiator", nil, "admit the initiator with this `IQN`; repeat it for several, if the group has nbd.shared")
	f.BoolVar(&r.Test, "test", false, "on a node: share the disk of test failovers, with separate initiators and a separate secret")
	f.StringVar(&secretFile, "secret-file", "", "read the CHAP secret, of 12 to 16 characters, from this `FILE`, or from standard input if it is -")
	f.BoolVar(&r.NoChap, "no-chap", false, "admit the initiators without a secret, so that anyone who knows one's name can log in")
	f.BoolVar(&r.WriteThrough, "write-through", false, "make each write durable before it is acknowledged, for initiators that do not flush")
	f.StringArrayVar(&r.Portals, "portal", nil, "listen on this `IP[:PORT]`; on a node, repeat it as NODE=IP[:PORT] (default: port 3260 of the advertised IP address)")
	c.MarkFlagsMutuallyExclusive("secret-file", "no-chap")
	return c
}

func unshareCommand(a *app) *cobra.Command {
	r := &adminv1.UnshareDiskRequest{}
	c := &cobra.Command{
		Use: "unshare GROUP DISK", Short: "stop sharing a disk over iSCSI", Args: args("GROUP", "DISK"),
		Long: `It removes the target and deletes the share's settings, including its secret. The host and the
secondary site have separate settings, so run it on the host and on a node to remove both.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r.Group, r.Disk = args[0], args[1]
			return askAndShow(c.Context(), a, (*admin.Client).UnshareDisk, r, func(w io.Writer, _ *adminv1.UnshareDiskResponse) {
				fmt.Fprintf(w, "removed the %s of disk %s of group %s\n", map[bool]string{false: "share", true: "test share"}[r.Test], r.Disk, r.Group)
			})
		}),
	}
	c.Flags().BoolVar(&r.Test, "test", false, "on a node: remove the share of test failovers")
	c.Flags().BoolVar(&r.Force, "force", false, "log out the initiators that are logged in")
	return c
}

// awaitShares waits until the shares of a group's production at the secondary site work, and returns them.
func (a *app) awaitShares(ctx context.Context, group string) (shares []*adminv1.Share) {
	return sharing.Started(ctx, func(ctx context.Context) []*adminv1.Share {
		if r, _ := ask(ctx, a, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{Group: group}); len(r.GetGroups()) > 0 { // The failover stands without an answer.
			shares = slices.DeleteFunc(r.Groups[len(r.Groups)-1].Shares, (*adminv1.Share).GetTest) // A host's view comes first.
		}
		return shares
	})
}

// shareFailure fails a command that has opened a group's disks if one of their shares does not work.
// The command has already given the cause as a warning.
func shareFailure(group string, shares []*adminv1.Share) error {
	if sharing.Problem(shares...) == nil {
		return nil
	}
	return &redoubt.Error{Op: "share the disks of group", Object: group, Err: jobFailure{"the disks are open, but an iSCSI share does not work", redoubt.ErrState},
		Hint: "fix the cause, and do not repeat this command: Redoubt keeps trying, and `redoubt export list " + group + "` shows the target where the disks are served"}
}

func printShares(w io.Writer, title string, shares []*adminv1.Share) {
	if len(shares) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%s:\n", title)
	t := newTable(w, "DISK", "FOR", "STATE", "PORTAL", "TARGET", "INITIATORS")
	for _, s := range shares {
		use, initiators := "production", slices.Clone(s.Initiators)
		if s.Test {
			use = "tests"
		}
		for i, name := range initiators {
			if slices.ContainsFunc(s.Sessions, func(x *adminv1.ShareSession) bool { return x.Initiator == name }) {
				initiators[i] += " (logged in)"
			}
		}
		t.row(s.Disk, use, s.State, s.Portal, s.Target, strings.Join(initiators, ", "))
	}
	t.flush()
}

// printConnect prints the PowerShell commands that connect to the shares that work. They ask for the
// secret, which would otherwise stay in the shell's history.
func printConnect(w io.Writer, shares ...*adminv1.Share) {
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
	for _, s := range shares {
		host, port, err := net.SplitHostPort(s.GetPortal())
		if err != nil || s.State != sharing.StateReady {
			continue
		}
		portal, chap := "-TargetPortalAddress "+quote(host)+" -TargetPortalPortNumber "+port, ""
		if !s.NoChap {
			chap = " -AuthenticationType ONEWAYCHAP -ChapUsername (Get-InitiatorPort -ConnectionType iSCSI).NodeAddress.ToLower() -ChapSecret (Read-Host 'CHAP secret')"
		}
		fmt.Fprintf(w, "\ndisk %s is the iSCSI target %s at %s\nto connect from Windows, run this in PowerShell as an administrator:\n", s.Disk, s.Target, s.Portal)
		fmt.Fprintf(w, "  Set-Service MSiSCSI -StartupType Automatic; Start-Service MSiSCSI\n  New-IscsiTargetPortal %s\n  Connect-IscsiTarget -NodeAddress %s %s -IsPersistent $true%s\n",
			portal, quote(s.Target), portal, chap)
	}
}
