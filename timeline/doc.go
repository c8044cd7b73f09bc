// Package timeline is the past of a protection group: which recovery points there
// are, which one an operator means, and which ones a policy keeps. It is pure: no
// I/O, no clock, no Raft.
//
// The catalog holds the data and hands it out as one value, a Timeline. From what an
// operator types to a point:
//
//	spec, err := timeline.ParsePoint("2026-11-22T22:15:03Z")   // point.go
//	past, ok := catalog.Timeline("shop")                       // timeline.go: what it holds
//	p, err := past.Resolve(spec, now, times)                   // resolve.go
//
// times is what only the stored data knows: the times of writes within a segment
// (Times in line.go; target/history provides it).
//
// How long a point stays is one rule, Policy.Claims in rule.go. The node that proposes a
// retention pass finds with it what to keep (decide.go, keep.go), and every node holds the
// pass against it before the pass begins (cluster/catalog/cmd_verdict.go).
package timeline
