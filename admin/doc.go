// Package admin is the operator's way into a running redoubtd: the schema of
// the RPC (admin/v1/admin.proto), the glue that serves it on the node's TLS
// port and on a local unix socket, and the client that cmd/redoubt and other
// nodes use.
//
// The glue decides who may call what, turns the errors of other packages into
// refusals with a reason and a hint, and turns them back into the same errors
// at the client, so that errors.Is works across the wire. What an RPC does is
// decided by the handler: internal/daemon/service, or one that embeds Elsewhere.
//
// The rights of each call are in the table of internal/site/calls.
package admin
