// Package requests keeps the calls that wait for a delay, for approval, or for both.
//
// A request is a document of the catalog, and each change of it is committed together with its
// event. It is pending until it is cancelled, expires, or starts to run. The change to "running"
// is committed before anything is done, so a request runs at most once. If its node dies in the
// middle, the request fails and is not tried again.
//
// Delays are counted on the monotonic clock. Each node counts from when it first saw a request,
// and the leader stores its counts now and then, so that they survive a restart of all nodes. No
// count can exceed the time that has really passed, whatever happens to the wall clocks.
//
// A request is approved when two of the site's approvers have agreed to it. Its author counts as
// one of them only if the author is on that list. So a call over the local socket, from a node, or
// under a second name gains nothing: it needs two approvals instead of one. Two approvers can also
// skip the delay. Each must say so: making or approving the request does not count for that.
//
// This package does not know what a request does. See service/safeguards.go in internal/daemon.
package requests
