// Package netmux puts all of a node's traffic on one TLS 1.3 port: ALPN tells shipping,
// Raft, peer and admin connections apart, each has a listener of its own, and every
// connection knows who its peer is. Roles are checked per protocol, before a server sees
// the connection.
//
//   - Only protocols that have a listener are offered, so a program of a later protocol
//     version can serve both.
//   - The acceptor greets first. In TLS 1.3 the client's handshake is over before the
//     server has looked at its certificate, so a refused client would only see "connection
//     reset". The redoubt-* protocols begin with one frame of the acceptor: welcome, or
//     the reason.
//   - The client states its release as a further ALPN name, and the acceptor in its welcome.
//     Both ends pass the peer's release to their pki.Screen, which may refuse it.
//   - Unauthenticated connections, whose handshake is not over, have a separate limit
//     (1024; one more ends the oldest), so they shut out no peer. Peers have 4096, and one
//     identity a quarter of them, so a stolen certificate does not either.
//   - crypto/tls makes a system call for each record of 16 KiB. Below it, a frame is held
//     back (Cork, Uncork) and passed on in pieces of 256 KiB. An idle connection holds no
//     buffer.
//   - TCP_USER_TIMEOUT holds during the handshake and for Raft only: it also ends a
//     connection whose peer does not read, and pushing back is what a receiver does while
//     its disks are slow. The other protocols have heartbeats.
//   - A connection ends when its peer would not be let in any more
//     (pki.Credentials.Guard), at both ends, because TLS asks at the handshake only.
//   - The admin listener yields *tls.Conn itself: net/http speaks HTTP/2 only on that
//     type.
package netmux
