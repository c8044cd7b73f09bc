package cluster

// Raft assumes that two entries with the same index and term are equal, and that no leader lacks a
// committed entry. Both are false after a majority was restored from backups while another node
// kept its folder: the restored nodes use indexes and terms again, and Raft would let the catalogs
// differ for ever. So a follower compares what a leader sends with its own log first, and shuts
// down if they belong to different histories.

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
)

// fingerprintField returns where a request carries the fingerprint of its previous entry. Raft has
// deprecated that field and ignores it.
func fingerprintField(req *raft.AppendEntriesRequest) *[]byte {
	//lint:ignore SA1019 it is used because Raft no longer reads it
	return &req.Leader //nolint:staticcheck // as above
}

// fingerprintPrefix tells a fingerprint from the address that Raft puts in its place.
// It must change whenever fingerprint does, so that nodes ignore each other's during an upgrade.
const fingerprintPrefix = "\x00v2"

// fingerprint identifies an entry. A command's first bytes name the proposer's run and its sequence
// number. Entries without data, which are the most common, have the time at which the leader appended
// them. Configurations have no fingerprint, because each founder writes the first one itself.
func fingerprint(e *raft.Log) []byte {
	b := []byte(fingerprintPrefix)
	switch e.Type {
	case raft.LogCommand:
		return binary.BigEndian.AppendUint32(b, redoubt.Checksum(e.Data[:min(len(e.Data), 256)]))
	case raft.LogBarrier, raft.LogNoop:
		return binary.BigEndian.AppendUint64(b, uint64(e.AppendedAt.UnixNano()))
	default:
		return b
	}
}

// withFingerprint adds the fingerprint of the entry that precedes the new ones.
func (t transport) withFingerprint(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	var previous raft.Log
	if req.PrevLogEntry > 0 && t.log.GetLog(req.PrevLogEntry, &previous) == nil && previous.Term == req.PrevLogTerm {
		marked := *req
		*fingerprintField(&marked) = fingerprint(&previous)
		return &marked
	}
	return req
}

// Consumer returns the requests that Node.screenRequests has let pass.
func (t transport) Consumer() <-chan raft.RPC { return t.screened }

// screenRequests passes requests on to Raft until the node closes.
func (n *Node) screenRequests() {
	for {
		select {
		case rpc := <-n.trans.NetworkTransport.Consumer():
			if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
				if index := n.divergesAt(req); index != 0 {
					err := divergenceError(n.o.ID, string(req.ID), index)
					n.fatal(err)
					rpc.Respond(nil, err)
					continue
				}
			}
			select {
			case n.trans.screened <- rpc:
			case <-n.ctx.Done():
				return
			}
		case <-n.ctx.Done():
			return
		}
	}
}

// divergesAt returns the index of an entry that shows the request to be of another history, or 0.
func (n *Node) divergesAt(req *raft.AppendEntriesRequest) uint64 {
	applied := max(n.catalog.Index(), n.appliedBefore) // first: entries up to it no longer change
	var own raft.Log
	has := func(index uint64) bool { return n.store.log.GetLog(index, &own) == nil }
	sent := *fingerprintField(req)
	sameTerm := has(req.PrevLogEntry) && own.Term == req.PrevLogTerm
	if sameTerm && bytes.HasPrefix(sent, []byte(fingerprintPrefix)) && !bytes.Equal(sent, fingerprint(&own)) {
		return req.PrevLogEntry
	}
	for _, e := range req.Entries {
		switch {
		case !has(e.Index):
			return 0
		case own.Term == e.Term && !bytes.Equal(fingerprint(e), fingerprint(&own)):
			return e.Index
		case own.Term != e.Term && e.Index <= applied && req.Term >= n.raft.CurrentTerm():
			return e.Index
		}
	}
	return 0
}

func divergenceError(self redoubt.NodeID, leader string, index uint64) error {
	return fail("follow the leader", leader, fmt.Errorf("the leader's catalog differs from this node's at Raft entry %d: %w", index, redoubt.ErrCorrupt),
		fmt.Sprintf("some nodes were restored from a backup and then changed the catalog without the other nodes. If a quorum of nodes is still running, run: redoubt node replace %[2]s NEW. "+
			"Otherwise stop redoubtd on %[1]s, start the other nodes, and replace %[1]s", leader, self))
}
