package states

import "strings"

// damagePrefix begins a verification's suspicion that no comparison can clear, because the damage
// may have been replicated. Both sites store the text, so the prefix must not change.
const damagePrefix = "possible data damage: the disks, and recovery points and branches after "

// Damage returns such a warning for the points after a position.
func Damage(after, cause string) string {
	return damagePrefix + after + ", may be wrong even if the sites are equal: " + cause
}

// IsDamage reports whether a suspicion is such a warning.
func IsDamage(suspicion string) bool { return strings.HasPrefix(suspicion, damagePrefix) }

// LastUndamaged returns the position that was passed to Damage.
func LastUndamaged(warning string) string {
	after, _, _ := strings.Cut(strings.TrimPrefix(warning, damagePrefix), ",")
	return after
}

// PartialBranch is in the ID of a branch whose writes lie on another point than they were made on.
const PartialBranch = "-partial-"

// DifferingBranch is in the ID of a branch with blocks that may not have come from a client.
const DifferingBranch = "-differing-"
