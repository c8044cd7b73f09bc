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
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/vm/addressplan"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Placement says that a machine is to run on an export, where, and what was last seen of
// it. It is committed before the runner hears of it, and only its ID at its Runner reaches
// the disks.
type Placement struct {
	Group  redoubt.GroupID `json:"group"`
	UUID   string          `json:"uuid"`
	Export string          `json:"export"`
	Epoch  redoubt.Epoch   `json:"epoch,omitempty"` // of the failover, also after the disks have moved; 0: a test

	ID      string `json:"id"`
	Runner  string `json:"runner,omitempty"`
	Pinned  string `json:"pinned,omitempty"` // the runner that an operator has named
	Boot    string `json:"boot,omitempty"`   // of the host that has the disks, when the runner was chosen
	Network string `json:"network,omitempty"`
	// Generation is that of the production disks when the runner was chosen. It is empty for tests
	// and in placements of older versions, for which Boot decides. See mayContinue.
	Generation string `json:"generation,omitempty"`
	// LostRunner is the last runner that was replaced because it did not respond, and LostAt says when.
	LostRunner string    `json:"lost_runner,omitempty"`
	LostAt     time.Time `json:"lost_at,omitzero"`

	Start int       `json:"start"` // runner.Order.Start
	Asked time.Time `json:"asked"` // for this start
	// Halted: a failback has shut it down. Abandoned: the next one shall not.
	Halted    bool `json:"halted,omitempty"`
	Abandoned bool `json:"abandoned,omitempty"`
	// Tentative is set until the VM of a planned failover has started. See tender.settle.
	Tentative bool `json:"tentative,omitempty"`
	// WasOff says that the VM had been shut down when its runner became unreachable.
	WasOff bool `json:"was_off,omitempty"`

	// Addresses is nil before they are reserved, and in placements of older versions. See addresses.go.
	Addresses *addressplan.Assignment `json:"assigned_addresses,omitempty"`
	// AddressesFixed says that the copy has run with Addresses, which therefore no longer follow the mapping.
	AddressesFixed bool `json:"addresses_fixed,omitempty"`
	// NewAddressFiles and MoreFiles are those of the last vm.BootReport that had them. They outlast a shutdown.
	NewAddressFiles []readdress.Mention `json:"new_address_files,omitzero"`
	MoreFiles       bool                `json:"more_files,omitempty"`

	runner.Report
	Hint       string        `json:"hint,omitempty"`
	Started    time.Time     `json:"started,omitzero"`      // to boot
	ReadyAfter time.Duration `json:"ready_after,omitempty"` // since Asked
}

var placements = document.Versioned[Placement]("machine-placement") // by UUID/EXPORT

func (p *Placement) name() string {
	if p.Epoch != 0 {
		return p.UUID + "/" + export.ProductionID(p.Epoch)
	}
	return p.UUID + "/" + p.Export
}

// off reports whether the VM had been shut down when it was last seen.
func (p *Placement) off() bool {
	return p.State == runner.Off || p.State == runner.Unreachable && p.WasOff
}

// Runs reports whether the guest was running when it was last seen. p may be nil.
func (p *Placement) Runs() bool {
	return p != nil && slices.Contains([]runner.State{runner.Booting, runner.Ready, runner.Unproven}, p.State)
}

// restart has the machine started once more.
func (p *Placement) restart(now time.Time) {
	p.Start, p.Asked, p.Started, p.ReadyAfter = p.Start+1, now, time.Time{}, 0
	p.State, p.Problem, p.Hint, p.Halted = runner.Starting, "", "", false
	p.Guest = nil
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
		return export.ProductionEnded(d.catalog, g, p.Epoch)
	}
	return !slices.ContainsFunc(d.catalog.Retention(p.Group).Pins, func(pin timeline.Pin) bool { return pin.Name == p.Export })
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
// Export is the current ID of the export, which differs from the stored one after a move.
func (d *Dispatcher) Placements(id redoubt.GroupID) (out []*Placement) {
	for _, p := range d.placed() {
		if p.Group != id || d.over(p) {
			continue
		}
		if g, _ := d.catalog.Group(id); p.Epoch <= g.Epoch {
			out = append(out, p.inEpoch(g.Epoch))
		}
	}
	return out
}

// inEpoch returns a copy of p with the ID that its export has in an epoch of the group.
func (p *Placement) inEpoch(e redoubt.Epoch) *Placement {
	out := *p
	if p.Epoch != 0 {
		out.Export = export.ProductionID(e)
	}
	return &out
}

// isProductionID reports whether name is empty, or an ID that the group's production has had since its failover.
func (d *Dispatcher) isProductionID(id redoubt.GroupID, name string) bool {
	g, s := d.serving(id)
	for e := s.First; name != "" && e <= g.Epoch; e++ {
		if name == export.ProductionID(e) {
			return true
		}
	}
	return name == ""
}

// Placement returns that of an export, or of production if export is empty; nil if there is none.
func (d *Dispatcher) Placement(id redoubt.GroupID, export string) *Placement {
	for _, p := range d.Placements(id) {
		if p.Export == export || p.Epoch != 0 && d.isProductionID(id, export) {
			return p
		}
	}
	return nil
}
