package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filerestore"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// prepare compares the copy with what exists under a name in p.Dir, and returns an error if it must not begin.
func (g *fileCopy) prepare(ctx context.Context, p *filerestore.Plan, name string) error {
	if g.found.Directory && len(g.found.Warnings) > 0 {
		p.Distrust("the recovery point is in doubt: "+strings.Join(g.found.Warnings, "; "),
			"choose another recovery point; if a suspicion of encryption is a false alarm, dismiss it on a node with redoubt suspicion dismiss")
	}
	if g.only != "" && p.Exists(name) {
		p.Distrust("a parent directory was created during the restore", "repeat the command")
	}
	for _, suffix := range g.suffixes() {
		r, name := g.request(suffix), g.nameWith(name, suffix)
		if r.NoContent = true; !g.dryRun && !((g.force || g.found.Directory) && p.Exists(name)) {
			continue
		}
		ctx, w := g.waitFor(ctx, "the comparison with "+fileName([]byte(g.to+suffix)), g.group)
		err := p.Compare(name, filetree.Stored(func(sink admin.TreeSink) error {
			if g.dryRun && suffix == "" {
				g.inspector.TreeSink, sink = sink, g.inspector
			}
			return g.client.CopyTree(ctx, r, g.timeout, sink)
		}))
		if w.end(); err != nil {
			return err
		}
	}
	if g.only == "" {
		p.AddDatabase(name, g.file().GetSize(), g.companions)
	}
	warnings, err := p.Check(g.to)
	if g.warn(warnings); g.dryRun {
		g.warn(g.inspector.Warnings(ctx))
		lost, previewErr := g.previewLiveFiles(ctx, p)
		return cmp.Or(g.printPlan(p, lost), err, previewErr, p.Incomplete(g.to))
	}
	return err
}

func (g *fileCopy) printPlan(p *filerestore.Plan, lost []*adminv1.Consequence) error {
	if g.json {
		consequences := []json.RawMessage{}
		for _, c := range lost {
			text, err := protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(c)
			if err != nil {
				return err
			}
			consequences = append(consequences, text)
		}
		return g.printJSON(map[string]any{"file": g.to, "point": g.found.Point, "time": stamp(g.found.Time), "dry_run": true,
			"changes": append([]filerestore.Change{}, p.Changes...), "unchanged": p.Unchanged, "consequences": consequences})
	}
	fields(g.out, "file", g.to, "point", join(g.found.Point, stamp(g.found.Time)))
	for _, c := range p.Changes {
		if c.Reason != "" {
			c.Reason = " (" + oneLine(c.Reason) + ")"
		}
		fmt.Fprintf(verbatim(g.out), "%-7s  %s%s\n", c.Action, fileName([]byte(c.Path)), c.Reason)
	}
	printAcceptance(g.out, lost)
	fmt.Fprintf(g.out, "entries that look unchanged: %d; this was a dry run, so nothing was changed\n", p.Unchanged)
	return nil
}
