// Package policy reads site policies and decides what they mean for a group. It is pure:
// the secondary site (policy/store) and each host (policy/follow) come to the same
// decision by calling Set.Decide.
//
// The manual is docs/guides/policies.md; the reasons are in DESIGN.md.
package policy
