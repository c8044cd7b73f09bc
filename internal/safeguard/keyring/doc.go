// Package keyring keeps the keys with which the secondary site encrypts stored data.
//
// The ring is a list of site keys, one for each generation. A group's key is derived from a site
// key and the group's UUID, so a new group needs no change to the ring. The list is sealed with its
// newest key, and that key is wrapped with age for the recovery key and for each node. A node's own
// identity is in its key file, outside its data directory. The site never sees the recovery key,
// only its public half.
//
// The ring is a document of the catalog, so a change reaches all nodes atomically. Each node
// publishes its public key in another document, and any node that can open the ring wraps it for
// the members that lack it. That is how new nodes, and nodes that lost their key file, get the keys.
//
// Losing a key would lose data, and any node can overwrite a document. Each node therefore keeps
// its own copy of the ring, and replaces it only by a ring that still has all of its keys and does
// not turn encryption off. If the document breaks this rule, the node writes its copy back. The
// copy also supplies the keys while the node starts, or has no quorum, and after its catalog
// was restored from a backup that predates a rotation.
//
// Rotation has two steps, so that no crash leaves the site with a recovery key that was never
// saved. Rotate adds a pending recovery key beside the current one. When Verify proves that its
// holder has it, one change replaces the recovery key and adds a site key that the old recovery key
// never could unwrap.
package keyring
