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
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func verifyCommand(a *app) *cobra.Command {
	var at string
	var stop, start, changed, accept bool
	c := &cobra.Command{
		Use: "verify GROUP", Short: "compare the disks at both sites by their checksums", Args: args("GROUP"),
		Long: `Run it at either site. It compares the host's disks with the secondary site's copy in blocks of 4 KiB while
they stay in use, lists up to 1000 ranges that differ, and exits with 7 if there are any. Ctrl-C does not stop
it; --stop does. redoubtd also verifies in the background, weekly unless verify.every is set.

With --at, the sites are not compared. The secondary site computes the root hash of that recovery point, a
SHA-256 over all its disks, and the exit code is 7 if an earlier verification found a different hash.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			req := &adminv1.VerifyRequest{Group: args[0], At: at, Stop: stop, Changed: changed, AcceptDamage: accept}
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
			if accept && !a.json {
				fmt.Fprintf(a.err, "%s: any earlier possible-damage warning is cleared, even if this verification fails\n", args[0])
			}
			if stop || start {
				return a.show(r, func(w io.Writer) { printVerifying(w, args[0], r.GetStatus()) })
			}
			return a.awaitVerify(c.Context(), req, r.GetStatus().GetStarted().AsTime())
		}),
	}
	f := c.Flags()
	timeFlag(f, &at, groupPoint, "at", "compute the root hash of this recovery point instead of comparing the sites")
	f.BoolVar(&changed, "changed", false, "read only the blocks that were written, or may have changed, since they were last verified")
	f.BoolVar(&start, "no-wait", false, "start the verification and return; redoubt status shows the result")
	f.BoolVar(&stop, "stop", false, "stop the verification that is in progress")
	f.BoolVar(&accept, "accept-damage", false, "clear the health warning possible-damage, after you have checked or restored the data")
	c.MarkFlagsMutuallyExclusive("accept-damage", "at")
	c.MarkFlagsMutuallyExclusive("accept-damage", "stop")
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
		return "", &redoubt.Error{Op: "verify a recovery point of", Object: group, Err: redoubt.ErrNotFound, Hint: "the group has no recovery point yet"}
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
		fmt.Fprintf(w, "%s: no verification is in progress\n", group)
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
			cause = fmt.Errorf("redoubtd was restarted during the verification: %w", redoubt.ErrUnavailable)
		}
		return &redoubt.Error{Op: "verify", Object: group, Err: cause, Hint: st.GetHint()}
	}
	if err := a.show(st, func(w io.Writer) {
		if st.RepairedBytes > 0 {
			fmt.Fprintf(w, "rewrote %s with data from the secondary site; the previous content is saved in branch %s\n\n", iec(st.RepairedBytes), cmp.Or(st.RepairBranch, "(none)"))
		}
		printVerification(w, group, v)
	}); err != nil {
		return err
	}
	switch {
	case v.DifferingBlocks > 0:
		_, g, _ := a.findGroup(ctx, group) // without the state, the hint is the writer's
		return &redoubt.Error{Op: "verify", Object: group, Err: fmt.Errorf("%s differ between the sites: %w", iec(v.DifferingBlocks*verifyBlock), redoubt.ErrCorrupt),
			Hint: admin.DifferenceHint(group, g, v)}
	case admin.Damaged(st):
		return &redoubt.Error{Op: "verify", Object: group, Err: fmt.Errorf("%s: %w", st.Suspicion, redoubt.ErrCorrupt), Hint: admin.DamageHint(group)}
	case !v.Compared && st.EarlierRoot != "" && st.EarlierRoot != v.Root:
		return &redoubt.Error{Op: "verify a recovery point of", Object: group, Err: fmt.Errorf("an earlier verification found a different root hash, %s: %w", st.EarlierRoot, redoubt.ErrCorrupt),
			Hint: "the stored data of this recovery point has changed; check the nodes with redoubt node scrub, and use another point"}
	}
	if v.Compared && !a.json {
		if _, g, _ := a.findGroup(ctx, group); states.IsFailedOver(g.GetState()) {
			fmt.Fprintln(a.out, "\nthe group is failed over, and its production disks were not read: their node verifies them, and redoubt status reports any damage")
		}
	}
	if !v.Compared && !a.json {
		if st.EarlierRoot == "" {
			fmt.Fprintln(a.out, "there is no earlier root hash of this recovery point to compare with")
		} else {
			fmt.Fprintln(a.out, "the root hash matches the earlier verification")
		}
	}
	return nil
}

func printVerification(w io.Writer, group string, v *adminv1.Verification) {
	took := v.Finished.AsTime().Sub(v.Started.AsTime())
	moved, unsettled, result := "", "", ""
	if v.Compared {
		moved = fmt.Sprintf("%d blocks changed during the verification and were compared later, in %d passes", v.MovedBlocks, v.Passes)
		if v.UnsettledBlocks > 0 {
			unsettled = fmt.Sprintf("%d blocks (%s) changed during every pass and could not be compared", v.UnsettledBlocks, iec(v.UnsettledBlocks*verifyBlock))
		}
		if result = "equal"; v.UnsettledBlocks > 0 {
			result = "equal, except for the blocks that could not be compared"
		}
		if v.DifferingBlocks > 0 {
			result = fmt.Sprintf("%d blocks (%s) DIFFER", v.DifferingBlocks, iec(v.DifferingBlocks*verifyBlock))
		}
	}
	link := ""
	if v.HashBytes > 0 {
		link = fmt.Sprintf("%s of checksums transferred, %s read on the protected host", iec(v.HashBytes), iec(v.ReadBytes))
	}
	fields(w, "group", group, "point", fmt.Sprintf("%d:%d", v.Epoch, v.Lsn), "root", v.Root, "blocks", fmt.Sprintf("%d blocks of 4 KiB (%s)", v.Blocks, iec(v.Blocks*verifyBlock)),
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
		return "not verified yet; the first verification has compared " + percent(st.DoneBlocks, st.AllBlocks)
	case v == nil:
		return ""
	case v.DifferingBlocks > 0:
		return fmt.Sprintf("%d blocks (%s) DIFFER at position %d:%d, found %s ago", v.DifferingBlocks, iec(v.DifferingBlocks*verifyBlock), v.Epoch, v.Lsn, span(now.Sub(v.Finished.AsTime())))
	}
	return fmt.Sprintf("both sites were equal at position %d:%d, %s ago", v.Epoch, v.Lsn, span(now.Sub(v.Finished.AsTime())))
}

// lastProof says how well the content of a recovery point was proven at the time now.
func lastProof(st *adminv1.VerifyStatus, now time.Time) string {
	v := st.GetLast()
	if v == nil {
		return "last verification: none; the host's disks were never compared with the secondary site"
	}
	text := "last verification: " + verifyNote(&adminv1.VerifyStatus{Last: v}, now)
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
		note = "the host's disks are verified to match the production disks"
	case p.GetStep() == states.ProofDifferences:
		note = "compared with the host's disks: " + bytesOf(p.DoneBlocks*verifyBlock, p.AllBlocks*verifyBlock)
	case p.GetStep() == states.ProofProduction:
		note = "verifying the production disks for the failback (step 1 of 2): " + percent(p.DoneBlocks, p.AllBlocks)
	case p.GetStep() == states.ProofHost:
		note = "verifying the host's disks for the failback (step 2 of 2): " + percent(p.DoneBlocks, p.AllBlocks)
	case p.GetAllBlocks() > 0:
		note = "verifying the host's disks for the failback: " + percent(p.DoneBlocks, p.AllBlocks)
	case p.GetError() != "":
		note = "the host's disks could not be verified for the failback: " + p.Error
	}
	if note != "" && p.GetRepairedBytes() > 0 {
		note += fmt.Sprintf("; %s differed and were repaired; the previous content is saved in branch %s", iec(p.RepairedBytes), cmp.Or(p.Branch, "(none)"))
	}
	return note
}
