package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func failoverCommand(a *app) *cobra.Command {
	return parent("failover", "open a recovery point for a test, or move production to the secondary site",
		failoverTestCommand(a), cleanupCommand(a), plannedCommand(a), unplannedCommand(a), changeCommand(a), commitCommand(a), cancelCommand(a), failoverMoveCommand(a), receiptCommand(a))
}

// pointCommand returns a command about a group and a point in its past.
func pointCommand(a *app, use, short, long string, run func(ctx context.Context, group string, at *adminv1.PointSpec) error) *cobra.Command {
	var at string
	c := &cobra.Command{
		Use: use, Short: short, Long: long, Args: args("GROUP"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			p, err := admin.ParsePoint(at)
			if err != nil {
				return err
			}
			a.warnOfNamesakes(c.Context(), args[0], p.GetBookmark())
			return run(c.Context(), args[0], p)
		}),
	}
	atFlag(c.Flags(), &at)
	return c
}

// groupCall returns a command that makes one call about a group.
func groupCall[Req any, Resp proto.Message](a *app, use, short, long string,
	call func(*admin.Client, context.Context, Req) (Resp, error), req func(group string) Req, text func(w io.Writer, r Resp)) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Long: long, Args: args("GROUP"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, call, req(args[0]), text)
		}),
	}
}

// printPromotion says what was promoted, and how much may be missing.
func printPromotion(w io.Writer, p *adminv1.Promotion, x *adminv1.Export, tookMs uint64) {
	known := ""
	if p.GetSnapshotCapture() {
		known = "unknown: anything that the VM wrote after the promoted snapshot is lost"
	} else if p.GetKnownHeadLsn() != 0 {
		known = fmt.Sprintf("LSN %d, %s", p.GetKnownHeadLsn(), stamp(p.GetKnownHeadTime()))
	}
	fields(w,
		"promoted", join(position(p.GetPosition()), stamp(p.GetPointTime())),
		"epoch", number(p.GetEpoch()),
		"host's last known write", known,
		unknownSince(p.GetSnapshotCapture()), stamp(p.GetUnknownSince()),
		"took", millis(tookMs),
	)
	fmt.Fprintln(w)
	printExport(w, x)
}
