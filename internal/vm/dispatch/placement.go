package dispatch

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/document"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
)

// Placement says that a machine is to run on an export, where, and what was last seen of
// it. It is committed before the runner hears of it, and only its ID at its Runner reaches
// the disks.
type Placement struct {
	Group  redoubt.GroupID `json:"group"`
	UUID   string          `json:"uuid"`
	Export string          `json:"export"`
	Epoch  redoubt.Epoch   `json:"epoch,omitempty"` // of production; 0: a test

	ID      string `json:"id"`
	Runner  string `json:"runner,omitempty"`
	Pinned  string `json:"pinned,omitempty"` // the runner that an operator has named
	Boot    string `json:"boot,omitempty"`   // of the host that has the disks, when the runner was chosen
	Network string `json:"network,omitempty"`

	Start int       `json:"start"` // runner.Order.Start
	Asked time.Time `json:"asked"` // for this start
	// Halted: a failback has shut it down. Abandoned: the next one shall not.
	Halted    bool `json:"halted,omitempty"`
	Abandoned bool `json:"abandoned,omitempty"`
	// Tentative is set until the VM of a planned failover has started. See tender.settle.
	Tentative bool `json:"tentative,omitempty"`

	runner.Report
	Hint       string        `json:"hint,omitempty"`
	Started    time.Time     `json:"started,omitzero"`      // to boot
	ReadyAfter time.Duration `json:"ready_after,omitempty"` // since Asked
}

var placements = document.Versioned[Placement]("machine-placement") // by UUID/EXPORT

func (p *Placement) name() string       { return p.UUID + "/" + p.Export }
func nameOf(in *export.Instance) string { return in.UUID + "/" + in.ID }

// Runs reports whether the guest was running when it was last seen. p may be nil.
func (p *Placement) Runs() bool {
	return p != nil && slices.Contains([]runner.State{runner.Booting, runner.Ready, runner.Unproven}, p.State)
}

// restart has the machine started once more.
func (p *Placement) restart(now time.Time) {
	p.Start, p.Asked, p.Started, p.ReadyAfter = p.Start+1, now, time.Time{}, 0
	p.State, p.Problem, p.Hint, p.Halted = runner.Starting, "", "", false
}

// disown cuts off from the disks what may run, for good: it remembers them as they were.
func (p *Placement) disown() { p.ID, p.Runner = rand.Text()[:runner.IDLength], "" }

func (d *Dispatcher) newPlacement(g catalog.Group, id string, epoch redoubt.Epoch) *Placement {
	p := &Placement{Group: g.ID, UUID: g.UUID, Export: id, Epoch: epoch}
	p.disown()
	p.restart(d.o.Now())
	return p
}

// testNetwork names the network of a test failover, or of all those of a plan's run.
func testNetwork(of string) string {
	return fmt.Sprintf("redoubt-test-%.4x", sha256.Sum256([]byte(of)))
}

// update changes a placement, unless it was ended, moved or started again since p was read.
func (d *Dispatcher) update(ctx context.Context, p *Placement, change func(*Placement)) error {
	return amend(ctx, d, placements, p.name(), func(now *Placement) *Placement {
		if now != nil && now.ID == p.ID && now.Start == p.Start {
			change(now)
		}
		return now
	})
}

// over reports whether the catalog shows that the export has ended.
func (d *Dispatcher) over(p *Placement) bool {
	switch g, _ := d.catalog.Group(p.Group); {
	case g.UUID != p.UUID:
		return true
	case p.Epoch != 0:
		return p.Epoch < g.Epoch || p.Epoch == g.Epoch && g.Writer == catalog.SourceWriter(g.Source)
	}
	return !slices.ContainsFunc(d.catalog.Retention(p.Group).Pins, func(pin catalog.Pin) bool { return pin.Name == p.Export })
}

// placed returns all placements. They are shared.
func (d *Dispatcher) placed() []*Placement {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now := d.catalog.DocumentRevision(); now != d.revision {
		d.revision = now
		d.placements, _ = placements.All(d.catalog) // the site's health reports those that cannot be read
	}
	return d.placements
}

// Placements returns those of a group's open exports, as this node knows them. Do not change them.
func (d *Dispatcher) Placements(id redoubt.GroupID) (out []*Placement) {
	for _, p := range d.placed() {
		if p.Group != id || d.over(p) {
			continue
		}
		if g, _ := d.catalog.Group(id); p.Epoch <= g.Epoch {
			out = append(out, p)
		}
	}
	return out
}

// Placement returns that of an export, or of production if export is empty; nil if there is none.
func (d *Dispatcher) Placement(id redoubt.GroupID, export string) *Placement {
	for _, p := range d.Placements(id) {
		if p.Export == export || export == "" && p.Epoch != 0 {
			return p
		}
	}
	return nil
}
