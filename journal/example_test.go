package journal_test

import (
	"context"
	"fmt"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// This example stores two writes, and reopens the journal as a daemon does after a restart. The
// journal has two readers: one applies the writes to the disks, and one replicates them.
func Example() {
	dir, err := os.MkdirTemp("", "journal")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()

	j, err := journal.Open(dir, journal.Options{Create: true, SegmentSize: journal.MinSegmentSize, Start: redoubt.Position{Epoch: 1}})
	check(err)
	// A named cursor keeps records in the journal until its reader acknowledges them.
	_, err = j.Cursor("site", 0)
	check(err)

	// Append gives each write the next log sequence number (LSN). The writes then survive
	// a crash of the process, and after Sync also a power cut.
	check(j.Append([]redoubt.Write{writeAt(0, "hello"), writeAt(4096, "world")}))
	check(j.Sync(context.Background(), j.Head().LSN))
	check(j.Close())

	j, err = journal.Open(dir, journal.Options{})
	check(err)
	defer func() { check(j.Close()) }()

	// Replay the writes that the disks lack. Call SetApplied once the disks are synced.
	check(j.Replay(j.Applied()+1, func(w *redoubt.Write) error {
		fmt.Printf("apply LSN %d: %q at offset %d\n", w.LSN, w.Data, w.Extent.Off)
		return nil
	}))
	check(j.SetApplied(j.Head().LSN))

	// The cursor continues where it was. The journal can delete a record once it is
	// applied and every cursor has acknowledged it.
	cursor, err := j.Cursor("site", 0)
	check(err)
	writes, err := cursor.Read(cursor.Acked()+1, 1<<20)
	check(err)
	check(cursor.Ack(writes[len(writes)-1].LSN))
	fmt.Printf("replicated %d writes, up to LSN %d\n", len(writes), cursor.Acked())

	// Output:
	// apply LSN 1: "hello" at offset 0
	// apply LSN 2: "world" at offset 4096
	// replicated 2 writes, up to LSN 2
}

// writeAt returns a write of text to disk 1.
func writeAt(offset uint64, text string) redoubt.Write {
	data := []byte(text)
	return redoubt.Write{Kind: redoubt.KindWrite, Disk: 1, Extent: redoubt.Extent{Off: offset, Len: uint64(len(data))},
		Data: data, CRC: redoubt.Checksum(data)}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
