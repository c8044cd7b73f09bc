package version

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A Release is a version without its suffix, so a development build counts as the release that it
// leads to. The zero value means that the release is unknown, and is before all others.
type Release [3]uint16

// oldestPeer is the last line of scripts/releases.txt.
const oldestPeer = "0.6.0"

// ErrTooOld means that another daemon runs a release before OldestPeer.
var ErrTooOld = errors.New("the version is too old")

// OldestPeer returns the oldest release that works beside this program.
func OldestPeer() Release { return Parse(oldestPeer) }

// Current returns the release of this source. Unlike String, it ignores the version of the package.
func Current() Release { return Parse(strings.TrimSpace(number)) }

// Parse returns the release of a version such as 1.2.3 or 1.2.3-dev+COMMIT, or else the zero Release.
func Parse(version string) (r Release) {
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &r[0], &r[1], &r[2]); err != nil {
		return Release{}
	}
	return r
}

// Known reports whether r is not the zero Release.
func (r Release) Known() bool { return r != Release{} }

// Before reports whether r is older than other.
func (r Release) Before(other Release) bool { return slices.Compare(r[:], other[:]) < 0 }

// String returns the release as 1.2.3.
func (r Release) String() string { return fmt.Sprintf("%d.%d.%d", r[0], r[1], r[2]) }
