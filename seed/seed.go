// Package seed is the file in which a group's disks are carried to the secondary site:
// docs/internals/formats/seed.md.
//
// A seed is never trusted to be the disks. It is read while they are written to and may be
// weeks old; it only spares the comparison by hashes that follows from shipping much.
package seed

import (
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	magic   = "RDBTSEED"
	version = 1

	frameHeader uint8 = 1
	frameDelta  uint8 = 2
	frameEnd    uint8 = 3

	// MaxDelta bounds an encoded delta of a seed, in bytes.
	MaxDelta = 5 << 20
)

// Header says whose disks a seed holds.
type Header struct {
	Version int             `json:"version"`
	ID      string          `json:"id"` // of this seed; random
	Group   redoubt.GroupID `json:"group"`
	UUID    string          `json:"uuid"` // of the group
	Source  string          `json:"source"`
	Written time.Time       `json:"written"`
	Disks   []redoubt.Disk  `json:"disks"`
	Without []string        `json:"without,omitempty"` // disks that are being added to the group
}

// Parse reads the delta with the number n, counted from 0, of a group's seed. It checks all
// of it, and that it holds nothing but content of these disks; the error wraps
// redoubt.ErrCorrupt or ErrVersion. It keeps b.
func Parse(b []byte, n uint64, group redoubt.GroupID, disks []redoubt.Disk) (*ship.Delta, error) {
	d, err := ship.Parse(b)
	if err != nil {
		return nil, err
	}
	if d.Group != group || d.First != redoubt.LSN(n+1) || d.Last != d.First || d.Baseline != 0 {
		return nil, fmt.Errorf("batch %d of the seed is out of order or belongs to another group: %w", n, redoubt.ErrCorrupt)
	}
	for _, e := range d.Entries {
		content := e.Kind == redoubt.KindZero || e.Kind == redoubt.KindCopy && e.HasData()
		if !content || !slices.ContainsFunc(disks, func(k redoubt.Disk) bool { return k.ID == e.Disk && e.Extent.Within(k.Size) }) {
			return nil, fmt.Errorf("batch %d of the seed has an entry that is not allowed (%s, disk %d, range %s): %w", n, e.Kind, e.Disk, e.Extent, redoubt.ErrCorrupt)
		}
	}
	return d, d.VerifyAll()
}
