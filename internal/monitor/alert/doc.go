// Package alert tells people about problems, by e-mail, webhook or command.
//
// The Raft leader reads the event log and keeps an incident for each object that is not healthy
// (tracker.go). When incidents are due (announce.go), it queues a message for each channel
// (outbox.go). The log cursor, the incidents and the queued messages are documents of the catalog
// and change in one command, so the next leader neither misses an event nor announces one twice.
//
// The leader also delivers the messages (sender.go), in order for each channel, and removes each
// after the receiver has accepted it. If the leader dies in between, the next one sends it again
// with the same ID. Delivery is therefore at least once, and receivers can drop duplicates.
//
// A message or a recipient that is refused does not hold back the others (round.go).
//
// The secrets of channels are sealed in the catalog (seal.go). A channel that is replaced may keep
// getting messages for a while (replace.go).
//
// Two problems prevent all of this: a lost quorum, and the loss of the whole secondary site. So
// each node and each protected host also runs a Watchdog, which has the same tracker and sender,
// but keeps their documents and a copy of the channels in a local file. If they are all silent, an
// outside monitor misses the heartbeat (heartbeat.go).
package alert
