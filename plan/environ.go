package plan

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
)

// maxExports bounds REDOUBT_EXPORTS, REDOUBT_ADDRESSES and REDOUBT_SHARES, in bytes: the kernel takes 128 KiB for each.
const maxExports = 100 << 10

// formatDisks writes a line for each disk: group, disk, node, URI, position and
// time, with tabs between.
func formatDisks(ds []Disk) []byte {
	var b bytes.Buffer
	for _, d := range ds {
		fmt.Fprintf(&b, "%s\t%s\t%s\t%s\t%s\t%s\n", d.Group, d.Name, cmp.Or(d.Node, "-"), cmp.Or(d.URI, "-"), cmp.Or(d.Position, "-"), stamp(d.Time))
	}
	return b.Bytes()
}

// Opened returns the position at which the run has opened each group so far, by the group's name.
func Opened(r *catalog.Run) map[string]string {
	out := map[string]string{}
	for i := range r.Steps {
		if st := &r.Steps[i]; st.Type == catalog.TaskGroup && st.State == catalog.TaskDone {
			if f := strings.SplitN(string(st.Output), "\t", 6); len(f) == 6 {
				out[f[0]] = f[4]
			}
		}
	}
	return out
}

func stamp(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.RFC3339Nano)
}

// eachMoved returns the lines that write produces for the groups that the run has moved so far. A
// group whose step has failed is left out, so that no script sends clients to a copy that does not work.
func eachMoved(r *catalog.Run, write func(io.Writer, Step) error) (string, error) {
	p, err := Stored(r.Text)
	if err != nil {
		return "", err
	}
	var lines strings.Builder
	for _, s := range p.Steps(r.Kind, r.Direction) {
		if st := r.Step(s.Key); s.Type != catalog.TaskGroup || st == nil || st.State != catalog.TaskDone {
			continue
		}
		if err := write(&lines, s); err != nil {
			return "", err
		}
	}
	return lines.String(), nil
}

// addresses returns a line for each address of the moved machines: group, address at home and
// address of the copy, with tabs between.
func (w *work) addresses(ctx context.Context, r *catalog.Run, cleanup bool) (string, error) {
	site, ok := w.d.o.Site.(Addresser)
	if !ok {
		return "", nil
	}
	return eachMoved(r, func(lines io.Writer, s Step) error {
		addresses, err := site.Addresses(ctx, moveOf(s, r), cleanup)
		for _, a := range addresses {
			fmt.Fprintf(lines, "%s\t%s\t%s\n", s.Group.Name, a.Old, a.New)
		}
		return err
	})
}

// shares returns a line for each working share of the moved groups: group, disk, portal and target,
// with tabs between. A cleanup runs even if some cannot be found.
func (w *work) shares(ctx context.Context, r *catalog.Run, cleanup bool) (string, error) {
	site, ok := w.d.o.Site.(Sharer)
	if !ok {
		return "", nil
	}
	return eachMoved(r, func(lines io.Writer, s Step) error {
		m := moveOf(s, r)
		m.Node = r.Step(s.Key).Node
		shares, err := site.Shares(ctx, m)
		for _, x := range shares {
			fmt.Fprintf(lines, "%s\t%s\t%s\t%s\n", s.Group.Name, x.Disk, x.Portal, x.Target)
		}
		if cleanup {
			return nil
		}
		return err
	})
}

// environ is what a script of the run is told. docs/guides/recovery-plans.md lists it.
func environ(r *catalog.Run, s Step, attempt uint64, addresses, shares string) ([]string, error) {
	var exports strings.Builder
	for i := range r.Steps {
		if st := &r.Steps[i]; st.Type == catalog.TaskGroup && st.State == catalog.TaskDone {
			exports.Write(st.Output)
		}
	}
	if size := max(exports.Len(), len(shares)); size > maxExports {
		return nil, &redoubt.Error{Op: "run the script of step", Object: s.Key, Err: fmt.Errorf("the list of exported disks (%d bytes) is too long for the script's environment: %w", size, redoubt.ErrInvalid),
			Hint: "split the plan, so that each part has fewer disks"}
	}
	if len(addresses) > maxExports {
		return nil, &redoubt.Error{Op: "run the script of step", Object: s.Key, Err: fmt.Errorf("the list of addresses (%d bytes) is too long for the script's environment: %w", len(addresses), redoubt.ErrInvalid),
			Hint: "split the plan, so that each part has fewer machines"}
	}
	return hook.Environ(
		"REDOUBT_PLAN", r.Plan, "REDOUBT_RUN", r.ID(), "REDOUBT_STEP", s.Key, "REDOUBT_STAGE", s.Stage, "REDOUBT_ATTEMPT", strconv.FormatUint(attempt, 10),
		"REDOUBT_KIND", r.Kind.String(), "REDOUBT_DIRECTION", r.Direction.String(), "REDOUBT_POINT", r.Point, "REDOUBT_NODE", s.Node,
		"REDOUBT_EXPORTS", exports.String(), "REDOUBT_ADDRESSES", addresses, "REDOUBT_SHARES", shares,
	), nil
}
