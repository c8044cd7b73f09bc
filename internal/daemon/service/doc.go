// Package service answers the admin RPC of package admin with what the roles of this
// daemon know.
//
// A request passes the router first (route.go). By the table in package calls it lets a handler
// of this node answer, passes the request on to the node that has to (peers.go), or refuses
// it with a hint. So handlers need not ask which role they run at. Then the call is refused
// unless it accepts what it would destroy (consequences.go).
//
// Handlers belong to the parts of Service, each of them about one thing: status and health,
// groups, bookmarks, points, retention, tests, failovers, branches, comparisons,
// nodes, plans and scripts. What the status says of a group is in primary.go for the host that
// protects it, and in secondary.go for a node of the secondary site. Runs of recovery plans (plan_move.go,
// plan_site.go) use the same handlers as operators, and the router, too.
package service
