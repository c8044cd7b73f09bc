package requests

import (
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

const (
	// DefaultDelay is the delay of a new site, and the shortest wait for a site that has lost its approvers.
	DefaultDelay = 7 * 24 * time.Hour
	// MaxDelay limits for how long a mistaken or hostile setting can keep a site from freeing space.
	MaxDelay = 90 * 24 * time.Hour
	// MaxApprovers is the longest list of approvers.
	MaxApprovers = 20
)

// Settings are a site's safeguards. The zero value, which upgraded sites have, turns them off.
type Settings struct {
	Delay     time.Duration `json:"delay"`
	Approvers []string      `json:"approvers,omitempty"` // ROLE/NAME, sorted
}

// On reports whether deletions must wait for anything.
func (s Settings) On() bool { return s.Delay > 0 || len(s.Approvers) > 0 }

var settingsTable = document.Versioned[Settings]("safeguards")

const single = "site"

// GetSettings returns the settings in force. After an error, nothing may be deleted.
func GetSettings(c *catalog.Catalog) (Settings, error) {
	s, err := settingsTable.Value(c, single)
	for i, name := range s.Approvers { // Earlier versions kept the case of e-mail addresses.
		s.Approvers[i] = pki.FoldName(name)
	}
	slices.Sort(s.Approvers)
	return s, err
}

// SettingsVersion changes whenever the settings do.
func SettingsVersion(c *catalog.Catalog) uint64 {
	return c.Document(settingsTable.Kind, single).Version
}

// PutSettings returns the document that stores s.
func PutSettings(c *catalog.Catalog, s Settings) ([]catalog.Document, error) {
	return settingsTable.Put(c, single, &s)
}

// Guarded reports whether deletions must wait. It is true if the settings cannot be read.
func Guarded(c *catalog.Catalog) bool {
	s, err := GetSettings(c)
	return err != nil || s.On()
}
