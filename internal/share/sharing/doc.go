// Package sharing decides which disks a daemon shares over iSCSI, and has the agent share them.
//
// A Host shares the disks of the groups that it writes, with settings from each group's folder. A
// Site is one node's part: its settings are in the catalog, one for production and one for tests.
// Both send the agent their complete list every two seconds, unless it is empty and was before.
//
// A target belongs to one generation of a disk. Its name and serial number are derived from the
// generation, and the agent's NBD connection is pinned to it. So an initiator that reconnects by
// itself never finds a disk that has gone back in time, even if a daemon or the agent is late.
//
// A test failover is shared by the node that has it. Production may move between nodes without
// changing its generation, so the nodes agree on its portal through a document in the catalog:
//
//  1. The node that serves the disks writes their generation and sizes. If the generation is new, it
//     names itself as the portal.
//  2. The portal shares the disks through its own socket for the group, which forwards to the
//     serving node. It writes the state and the sessions of each share, for all nodes to report.
//  3. Before the serving node stops the writes, as in a failback, it marks the document as withdrawn
//     and waits, for a limited time, until the portal reports no shares.
//
// The document is void once the group has left the site, or a failover or takeover has begun a
// later generation. Within a generation the portal changes only if its node is removed from the
// site, because two targets would not share locks and reservations.
package sharing
