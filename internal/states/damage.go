package states

// DamagePrefix begins a verification's suspicion that no comparison can clear, because the damage
// may have been replicated.
const DamagePrefix = "possible data damage:"
