// Package branchid formats and parses the IDs of branches. Users type these IDs, and they name
// folders and pins, so their forms never change:
//
//	EPOCH-after-LSN               Ordinary, at a host
//	EPOCH-after-LSN-other-N       Ordinary, if the first form was taken
//	EPOCH-after-LSN-differing-N   Differing
//	EPOCH-after-LSN-partial-N     Partial
//	unstored-EPOCH-RANDOM         Unstored
//	unstored-EPOCH-relay-HASH     Unstored, delivered by a relay after the epoch ended
package branchid

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Kind says what a branch holds. Its value is the word in the ID.
type Kind string

// The kinds. The zero value means that a text is not the ID of a branch.
const (
	Ordinary  Kind = "other"     // a host's writes that a failover left behind
	Differing Kind = "differing" // blocks of a host's images that may not have come from a client
	Partial   Kind = "partial"   // a host's writes, on another point than they were made on
	Unstored  Kind = "unstored"  // writes that are in no recovery point, and that a node keeps
)

// ID identifies a branch within its group.
type ID struct {
	Kind  Kind
	Epoch redoubt.Epoch // of the writes; 0 if an operator has renamed the folder of Unstored writes
	After redoubt.LSN   // where the writes part from the history; 0 for Unstored writes
	// Serial tells apart IDs whose other fields are equal. The first Ordinary branch has none.
	Serial string
}

var (
	hostForm     = regexp.MustCompile(`^([0-9]+)-after-([0-9]+)(?:-(other|differing|partial)-([0-9]+))?$`)
	unstoredForm = regexp.MustCompile(`^unstored-([0-9]*)-?(.*)`)
)

// Parse returns the ID that s stands for, or the zero ID.
func Parse(s string) ID {
	if m := unstoredForm.FindStringSubmatch(s); m != nil {
		epoch, _ := strconv.ParseUint(m[1], 10, 64) // a renamed folder may have none
		return ID{Kind: Unstored, Epoch: redoubt.Epoch(epoch), Serial: m[2]}
	}
	m := hostForm.FindStringSubmatch(s)
	if m == nil {
		return ID{}
	}
	epoch, badEpoch := strconv.ParseUint(m[1], 10, 64)
	after, badLSN := strconv.ParseUint(m[2], 10, 64)
	if badEpoch != nil || badLSN != nil {
		return ID{}
	}
	id := ID{Kind: Ordinary, Epoch: redoubt.Epoch(epoch), After: redoubt.LSN(after), Serial: m[4]}
	if m[3] != "" {
		id.Kind = Kind(m[3])
	}
	return id
}

// String returns the ID as users see it.
func (id ID) String() string {
	switch {
	case id.Kind == Unstored:
		return fmt.Sprintf("%s-%d-%s", id.Kind, id.Epoch, id.Serial)
	case id.Serial == "":
		return fmt.Sprintf("%d-after-%d", id.Epoch, id.After)
	}
	return fmt.Sprintf("%d-after-%d-%s-%s", id.Epoch, id.After, id.Kind, id.Serial)
}

// AtHost reports whether the ID is that of a branch that a host keeps.
func (id ID) AtHost() bool { return id.Kind != "" && id.Kind != Unstored }

const relayPrefix = "relay-"

// OfRelay returns the ID of the branch for the late writes of one epoch of the group with that UUID.
func OfRelay(uuid string, e redoubt.Epoch) ID {
	sum := sha256.Sum256([]byte(uuid))
	return ID{Kind: Unstored, Epoch: e, Serial: fmt.Sprintf("%s%x", relayPrefix, sum[:5])}
}

// Relayed reports whether the ID is one that OfRelay returns.
func (id ID) Relayed() bool { return id.Kind == Unstored && strings.HasPrefix(id.Serial, relayPrefix) }
