package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func verifyCommand(a *app) *cobra.Command {
	var at string
	var stop, start, changed bool
	c := &cobra.Command{
		Use: "verify GROUP", Short: "compare source and secondary by hashes of blocks", Args: args("GROUP"),
		Long: `Compares the disks at the source with what the secondary has, while they are
written to, and waits for the result. Blocks that are written to just then are
compared at a later position. It exits with 7 if any block differs. The daemon
does the same in the background, every week unless verify.every says otherwise.

With --at nothing is compared: the root hash of that point is computed at the
secondary, and must be what an earlier verification found for the same point.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			req := &adminv1.VerifyRequest{Group: args[0], At: at, Stop: stop, Changed: changed}
			if at != "" {
				p, err := a.fixPoint(c.Context(), args[0], at)
				if err != nil {
					return err
				}
				req.At = p
			}
			r, err := ask(c.Context(), a, (*admin.Client).Verify, req)
			if err != nil {
				return err
			}
			if stop || start {
				return a.show(r, func(w io.Writer) { printVerifying(w, args[0], r.GetStatus()) })
			}
			return a.awaitVerify(c.Context(), req, r.GetStatus().GetStarted().AsTime())
		}),
	}
	f := c.Flags()
	f.StringVar(&at, "at", "", "compute the root hash of this point instead")
	f.BoolVar(&changed, "changed", false, "read only what was written, or has come into doubt, since it was last read")
	f.BoolVar(&start, "no-wait", false, "do not wait for the result: redoubt status shows it")
	f.BoolVar(&stop, "stop", false, "give up what is under way")
	return c
}

// fixPoint checks how a point is written, so that a mistake is one of usage;
// "latest" is asked for once, because it moves.
func (a *app) fixPoint(ctx context.Context, group, at string) (string, error) {
	p, err := admin.ParsePoint(at)
	if err != nil {
		return "", err
	}
	if _, latest := p.GetAt().(*adminv1.PointSpec_Latest); !latest {
		return at, nil
	}
	r, err := ask(ctx, a, (*admin.Client).ListPoints, &adminv1.ListPointsRequest{Group: group, Limit: 1})
	if err != nil {
		return "", err
	}
	if r.Latest == nil {
		return "", &redoubt.Error{Op: "verify point of", Object: group, Err: redoubt.ErrNotFound, Hint: "there is no recovery point yet"}
	}
	return position(r.Latest.Position), nil
}

// awaitVerify polls until the verification is over and says every two seconds
// how far it is. An interrupted wait stops nothing.
func (a *app) awaitVerify(ctx context.Context, req *adminv1.VerifyRequest, began time.Time) error {
	for ctx, w := range a.poll(ctx, "the verification of "+req.Group, req.Group, 300*time.Millisecond) {
		r, err := ask(ctx, a, (*admin.Client).GetVerify, &adminv1.GetVerifyRequest{Group: req.Group, At: req.At})
		if err != nil {
			return err
		}
		st := r.GetStatus()
		superseded := st.GetStarted().AsTime().After(began) && !st.GetLast().GetStarted().AsTime().Before(began)
		if !st.GetRunning() || superseded {
			w.end()
			return a.verified(ctx, req.Group, st, began)
		}
		w.report("%s", bytesOf(st.DoneBlocks*verifyBlock, st.AllBlocks*verifyBlock))
	}
	return ctx.Err()
}

func printVerifying(w io.Writer, group string, st *adminv1.VerifyStatus) {
	if !st.GetRunning() {
		fmt.Fprintf(w, "%s: no verification is under way\n", group)
		return
	}
	fmt.Fprintf(w, "%s: verifying, %s of %s (%s)\n", group, iec(st.DoneBlocks*verifyBlock), iec(st.AllBlocks*verifyBlock), percent(st.DoneBlocks, st.AllBlocks))
}

// verifyBlock is the size of the blocks that are compared, in bytes.
const verifyBlock = 4096

// verified prints the result and makes an error of what is wrong.
func (a *app) verified(ctx context.Context, group string, st *adminv1.VerifyStatus, began time.Time) error {
	v := st.GetLast()
	if st.GetError() != "" || v == nil || v.Started.AsTime().Before(began) {
		cause := fmt.Errorf("%s: %w", strings.TrimPrefix(st.GetError(), "verify group "+group+": "), redoubt.ErrUnavailable)
		if st.GetError() == "" {
			cause = fmt.Errorf("the node was restarted meanwhile: %w", redoubt.ErrUnavailable)
		}
		return &redoubt.Error{Op: "verify", Object: group, Err: cause, Hint: st.GetHint()}
	}
	if err := a.show(st, func(w io.Writer) {
		if st.RepairedBytes > 0 {
			fmt.Fprintf(w, "rewrote %s from the secondary; the earlier content is in branch %s\n\n", iec(st.RepairedBytes), cmp.Or(st.RepairBranch, "(none)"))
		}
		printVerification(w, group, v)
	}); err != nil {
		return err
	}
	switch {
	case v.DifferingBlocks > 0:
		_, g, _ := a.findGroup(ctx, group) // without the state, the hint is the writer's
		return &redoubt.Error{Op: "verify", Object: group, Err: fmt.Errorf("%s differ: %w", iec(v.DifferingBlocks*verifyBlock), redoubt.ErrCorrupt),
			Hint: admin.DifferenceHint(group, g.GetState(), v)}
	case !v.Compared && st.EarlierRoot != "" && st.EarlierRoot != v.Root:
		return &redoubt.Error{Op: "verify point of", Object: group, Err: fmt.Errorf("its root was %s: %w", st.EarlierRoot, redoubt.ErrCorrupt),
			Hint: "the point is not what it was; look at `redoubt node scrub`, and choose another point"}
	}
	if !v.Compared && !a.json {
		if st.EarlierRoot == "" {
			fmt.Fprintln(a.out, "no earlier verification of this point is remembered to compare the root with")
		} else {
			fmt.Fprintln(a.out, "the root is that of the earlier verification")
		}
	}
	return nil
}

func printVerification(w io.Writer, group string, v *adminv1.Verification) {
	took := v.Finished.AsTime().Sub(v.Started.AsTime())
	moved, unsettled, result := "", "", ""
	if v.Compared {
		moved = fmt.Sprintf("%d blocks were written to and compared later, in %d passes", v.MovedBlocks, v.Passes)
		if v.UnsettledBlocks > 0 {
			unsettled = fmt.Sprintf("%d blocks (%s) were written to each time and not compared", v.UnsettledBlocks, iec(v.UnsettledBlocks*verifyBlock))
		}
		if result = "equal"; v.UnsettledBlocks > 0 {
			result = "equal, except for the unsettled blocks"
		}
		if v.DifferingBlocks > 0 {
			result = fmt.Sprintf("%d blocks (%s) DIFFER", v.DifferingBlocks, iec(v.DifferingBlocks*verifyBlock))
		}
	}
	link := ""
	if v.HashBytes > 0 {
		link = fmt.Sprintf("%s of hashes over the link, %s read at the source", iec(v.HashBytes), iec(v.ReadBytes))
	}
	fields(w, "group", group, "point", fmt.Sprintf("%d:%d", v.Epoch, v.Lsn), "root", v.Root, "blocks", fmt.Sprintf("%d of 4 KiB (%s)", v.Blocks, iec(v.Blocks*verifyBlock)),
		"moved", moved, "unsettled", unsettled, "result", result, "took", span(took), "link", link)
	if len(v.Extents) > 0 {
		fmt.Fprintln(w)
		t := newTable(w, "DISK", "OFFSET", "LENGTH")
		for _, x := range v.Extents {
			t.row(x.Name, fmt.Sprint(x.Off), fmt.Sprint(x.Len))
		}
		t.flush()
	}
}

// verifyNote says what the last comparison of the sites found.
func verifyNote(st *adminv1.VerifyStatus, now time.Time) string {
	v := st.GetLast()
	switch {
	case st.GetRunning():
		return "verifying, " + percent(st.DoneBlocks, st.AllBlocks)
	case st.GetError() != "":
		return "the last verification failed: " + st.Error
	case v == nil && st.GetBackground():
		return "not yet; the first pass has reached " + percent(st.DoneBlocks, st.AllBlocks)
	case v == nil:
		return ""
	case v.DifferingBlocks > 0:
		return fmt.Sprintf("%d blocks (%s) DIFFER at %d:%d, found %s ago", v.DifferingBlocks, iec(v.DifferingBlocks*verifyBlock), v.Epoch, v.Lsn, span(now.Sub(v.Finished.AsTime())))
	}
	return fmt.Sprintf("equal at %d:%d, %s ago", v.Epoch, v.Lsn, span(now.Sub(v.Finished.AsTime())))
}

// lastProof says how well the content of a recovery point was proven at the time now.
func lastProof(st *adminv1.VerifyStatus, now time.Time) string {
	v := st.GetLast()
	if v == nil {
		return "last proof: none; the source's disks were never compared with the secondary"
	}
	text := "last proof: " + verifyNote(&adminv1.VerifyStatus{Last: v}, now)
	if st.GetSuspicion() != "" {
		text += "; since then: " + st.Suspicion
	}
	return text
}

// proofNote says how far the proof before a failback is, or "" if it has not begun.
func proofNote(r *adminv1.Reverse) string {
	p, note := r.GetProof(), ""
	switch {
	case p.GetProven() != nil:
		note = "the old primary is proven equal"
	case p.GetAllBlocks() > 0:
		note = "proving that the old primary is equal: " + percent(p.DoneBlocks, p.AllBlocks)
	case p.GetError() != "":
		note = "the old primary is not proven equal: " + p.Error
	}
	if note != "" && p.GetRepairedBytes() > 0 {
		note += fmt.Sprintf("; %s differed and were repaired, earlier content in branch %s", iec(p.RepairedBytes), cmp.Or(p.Branch, "(none)"))
	}
	return note
}
