package events

import (
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// A Reason is one cause of bad health.
type Reason = health.Reason

// A Condition is the health that the log last recorded for an unhealthy object. It changes in the
// same Raft command as the event that reports the change.
type Condition struct {
	Object  string    `json:"object"`
	Level   string    `json:"level"`   // Warning or Critical
	Reasons []Reason  `json:"reasons"` // the worst first, with the texts of the last event
	ID      string    `json:"id"`      // of the incident, as in its events
	Since   time.Time `json:"since"`   // when the incident began
}

// Codes returns the codes of the reasons, each once.
func (c *Condition) Codes() (codes []string) {
	for _, r := range c.Reasons {
		if !slices.Contains(codes, r.Code) {
			codes = append(codes, r.Code)
		}
	}
	return codes
}

var conditionTable = document.Versioned[Condition](catalog.LogPrefix + "events-health")

// Unhealthy returns the objects whose recorded health is not Normal, sorted by object. If some
// cannot be decoded, it returns the others together with an error.
func Unhealthy(c *catalog.Catalog) ([]*Condition, error) { return conditionTable.All(c) }

// RecordedReasons returns the reasons that the log last recorded for an object.
func RecordedReasons(c *catalog.Catalog, object string) []Reason {
	was, _ := recorded(c, object)
	return was.Reasons
}
