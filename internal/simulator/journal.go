package simulator

import (
	"bytes"
	"path/filepath"
	"time"
)

// damageRecord pauses replication, writes, and flips a bit of the write's record in the source's journal.
// The image still has the write, so it must not be lost.
func (s *site) damageRecord(place int) {
	if !s.imagesReplicated() || !s.operate(sourceName, []string{"group", "pause", group}) {
		return
	}
	written := s.write("write", "data", place)
	block := s.model.lastStamp.block()
	time.Sleep(20 * time.Second) // until the image has the write
	if !written {
		return
	}
	journal := s.source().path("data", "groups", group, "journal")
	for rel, f := range readFolder(journal) {
		for off, data := range f.data {
			if i := bytes.Index(data, block); i >= 0 {
				must(writeAt(filepath.Join(journal, rel), []byte{data[i] ^ 4}, off+int64(i)))
			}
		}
	}
}
