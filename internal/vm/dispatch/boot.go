package dispatch

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/check"
	"github.com/redoubt-dr/redoubt/target/export"
)

var screenshots = document.Versioned[[]byte]("machine-screenshot") // by UUID/CHECK

const keptScreenshots = 3 // of each group

// Boot is check.Options.Boot.
func (d *Dispatcher) Boot(ctx context.Context, in *export.Instance) (*check.Boot, error) {
	if _, err := d.Start(ctx, in.Group, in.ID, ""); err != nil {
		return nil, err
	}
	p, verdict := d.Await(ctx, in.Group, in.ID)
	if p == nil || p.Runner == "" || p.State == runner.Unreachable {
		return nil, cmp.Or(verdict, redoubt.ErrClosed)
	}
	boot := &check.Boot{Runner: p.Runner, Proof: redoubt.Clip(string(p.Proof), 200), ReadySeconds: p.ReadyAfter.Seconds(), Evidence: strings.Join(p.Evidence(), "\n")}
	if !check.HasReceipt(ctx) {
		return boot, verdict
	}
	if png, err := d.Screenshot(ctx, in.Group, in.ID); err == nil {
		if err := d.keep(ctx, in, png); err != nil {
			return nil, err
		}
		boot.ScreenshotSHA256 = fmt.Sprintf("%x", sha256.Sum256(png))
	} else if verdict == nil && !errors.Is(err, redoubt.ErrState) { // it has a screen
		return nil, err
	}
	return boot, verdict
}

// keep stores the screenshot of a check in place of the oldest.
func (d *Dispatcher) keep(ctx context.Context, in *export.Instance, png []byte) error {
	name := in.UUID + "/" + in.Check
	stored, err := sealScreenshot(d.o.Keys, in.UUID, name, png)
	if err != nil {
		return err
	}
	return d.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		docs, err := screenshots.Edit(c, name, func(*[]byte) *[]byte { return &stored })
		older := slices.DeleteFunc(c.Documents(screenshots.Kind), func(doc catalog.Document) bool { return !strings.HasPrefix(doc.Name, in.UUID+"/") })
		for _, doc := range older[:max(0, len(older)+len(docs)-keptScreenshots)] {
			doc.Body = nil
			docs = append(docs, doc)
		}
		return docs, err
	})
}

// Screenshot returns the screen of an export's machine as PNG; of production if export is empty.
func (d *Dispatcher) Screenshot(ctx context.Context, id redoubt.GroupID, export string) ([]byte, error) {
	if _, err := d.machine(ctx, id); err != nil {
		return nil, err
	}
	p := d.Placement(id, export)
	if p == nil || p.Runner == "" {
		return nil, refuse("take a screenshot of", id, redoubt.ErrState, "for the VM of a test failover, add the test's export ID, which redoubt export list shows", "no such VM is running at the secondary site")
	}
	return call[[]byte](ctx, d, p.Runner, runner.MethodScreenshot, p.ID)
}

// KeptScreenshot returns the PNG whose hash stands in the receipt of a check.
func (d *Dispatcher) KeptScreenshot(ctx context.Context, id redoubt.GroupID, check string) ([]byte, error) {
	g, err := d.machine(ctx, id)
	if err != nil {
		return nil, err
	}
	name := g.UUID + "/" + check
	stored, err := screenshots.Get(d.catalog, name)
	if stored == nil {
		return nil, cmp.Or[error](err, &redoubt.Error{Op: "find the screenshot of recovery check", Object: check, Err: redoubt.ErrNotFound,
			Hint: fmt.Sprintf("only the newest %d screenshots of each VM are kept, and a VM without a video device has none", keptScreenshots)})
	}
	return openScreenshot(d.o.Keys, g.UUID, name, *stored)
}
