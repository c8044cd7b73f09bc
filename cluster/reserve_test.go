package cluster

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"
)

// Deleting points takes entries of the log, so a disk without a free byte must not stop it.
func TestLogHasRoomOnAFullDisk(t *testing.T) {
	root, fill, free := smallDisk(t, "80m")
	s := openStoreAt(t, root)
	data := bytes.Repeat([]byte{7}, walSegment/16)
	const rounds, each = 2, 20 // more than a file holds
	for round := range rounds {
		noErr(t, append1(s, data)) // there is room, also for the reserve
		fill(0)
		for i := 1; i < each; i++ {
			if err := append1(s, data); err != nil {
				s.close()
				t.Fatalf("full disk %d, entry %d: %v", round, i, err)
			}
		}
		free()
	}
	s.close()
	s = openStoreAt(t, root)
	defer s.close()
	for i := range uint64(rounds * each) {
		var l raft.Log
		if err := s.log.GetLog(i+1, &l); err != nil || !bytes.Equal(l.Data, data) {
			t.Fatalf("entry %d has %d bytes: %v", i+1, len(l.Data), err)
		}
	}
}
