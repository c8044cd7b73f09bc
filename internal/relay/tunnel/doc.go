// Package tunnel connects hosts and the nodes of the secondary site through a relay. The relay
// splices their own TLS, so it can neither read nor forge what they say.
//
//	Host ──line──▶ Relay ──line──▶ Node
//
// Every connection is dialled in the direction of the arrows, so a relay may be behind NAT.
//
//   - Host to node: the relay connects to the node's port by plain TCP. That adds no byte on the
//     link, and works with nodes that know nothing of relays. It connects to nodes only.
//   - Node to host: the node rings on its line, the relay rings on the host's, and both call back.
//     The relay dials no address that a host has named. Nothing is stored: a new relay is found as
//     soon as it has its lines.
//   - A node rings only a relay that shows a voucher, the host's signature of the relay's name.
//     So no holder of a certificate can put itself between a node and another host.
//   - A host's line has a heartbeat. When it falls silent, the host cuts its tunnels through that
//     relay, and tries it last. The lines to the nodes carry changes only.
//   - Who asks for a certificate has none that the relay could check. It dials the relay's port as
//     if that were a node's, and is passed on, for netmux.ProtoJoin and a few bytes only.
//   - Whatever a relay refuses is redoubt.ErrUnavailable to the caller: a relay decides nothing.
package tunnel
