package states

import "strings"

// DamagePrefix begins a verification's suspicion that no comparison can clear, because the damage
// may have been replicated.
const DamagePrefix = "possible data damage:"

// IsDamage reports whether a suspicion is such a warning.
func IsDamage(suspicion string) bool { return strings.HasPrefix(suspicion, DamagePrefix) }
