package states

// PartialBranch is in the ID of a branch whose writes lie on another point than they were made on.
const PartialBranch = "-partial-"

// DifferingBranch is in the ID of a branch with blocks that may not have come from a client.
const DifferingBranch = "-differing-"
