// Package seed is the file in which a group's disks are carried to the secondary site:
// docs/internals/formats/seed.md.
//
// A seed is never trusted to be the disks. It is read while they are written to and may be
// weeks old; it only spares the comparison by hashes that follows from shipping much.
//
// The host encrypts each seed with a random key, which it locks with the site's public key. So
// neither the host nor the file's finder can read it, and any node can unlock it.
package seed

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	magic = "RDBTSEED"

	plainVersion     = 1 // for a site without keys
	encryptedVersion = 2

	frameHeader uint8 = 1
	frameDelta  uint8 = 2
	frameEnd    uint8 = 3
	frameKey    uint8 = 4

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

// A Lock has the key of an encrypted seed, which only the site can unlock.
type Lock struct {
	Group  redoubt.GroupID
	Digest []byte // the SHA-256 of the encoded header
	Key    []byte // see secret.PublicKey.Lock
}

func newLock(group redoubt.GroupID, header []byte) *Lock {
	sum := sha256.Sum256(header)
	return &Lock{Group: group, Digest: sum[:]}
}

// Label is the label with which the key is locked. It makes the key useless with any other header.
func (l *Lock) Label() string { return fmt.Sprintf("redoubt seed %x %s", l.Digest, l.Group) }

// frameLabel ties an encrypted frame to its type, and to the number of deltas before it.
func frameLabel(typ uint8, deltas uint64) string { return fmt.Sprintf("%d %d", typ, deltas) }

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
