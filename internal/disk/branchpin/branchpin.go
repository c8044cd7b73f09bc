// Package branchpin names the pins that keep the recovery point on which a branch is based.
// The branch cannot be opened without that point.
package branchpin

// Names returns the names that a branch's pins can have, in order of preference.
//
// There are two because released hosts do not say which point they use, so reverse replication pins
// the likely one in advance. A host may then choose another point, but may not move a pin.
func Names(branch string) [2]string {
	return [2]string{"branch-" + branch, "branch-" + branch + "-base"}
}
