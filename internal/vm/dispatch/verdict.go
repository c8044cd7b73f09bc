package dispatch

import (
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// A Verdict says why no runner could start a machine. The zero value means that one could.
type Verdict struct {
	Why       string
	Undefined bool // the newest point has no definition, as while the machine is protected or released
}

// verdicts has Verdict.Why by the group's UUID. Released versions can read only a string here, so
// the text noDefinition stands for Undefined.
var verdicts = document.Versioned[string]("machine-unfit")

// noDefinition must not change, because the catalog stores it.
const noDefinition = "the newest point has no definition of the machine, whose disks were being moved at that time: choose another point, or take the disks alone with --no-machine"

// decodeVerdict converts what any version has stored. Version 0.2.0 had other words for Undefined.
func decodeVerdict(stored string) Verdict {
	if stored == noDefinition || strings.Contains(stored, "the point has no definition of the machine") {
		return Verdict{noDefinition, true}
	}
	return Verdict{Why: stored}
}

// Unfit returns the verdict on a group's machine from when it was last tried.
func (d *Dispatcher) Unfit(id redoubt.GroupID) Verdict {
	g, _ := d.catalog.Group(id)
	if !protected(g) {
		return Verdict{}
	}
	stored, err := verdicts.Value(d.catalog, g.UUID)
	if err != nil {
		return Verdict{Why: err.Error()}
	}
	return decodeVerdict(stored)
}
