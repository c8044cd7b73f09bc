package blockdev_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/journal"
)

// This example serves an image over NBD, and follows a client's write into the journal and the image.
func Example() {
	dir, err := os.MkdirTemp("", "blockdev")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	imagePath, socket := filepath.Join(dir, "data.img"), filepath.Join(dir, "nbd.sock")
	check(os.WriteFile(imagePath, make([]byte, 1<<20), 0o600))

	// A group puts the writes to all its disks into one journal, and so into one order.
	j, err := journal.Open(filepath.Join(dir, "journal"), journal.Options{Create: true, SegmentSize: 4 << 20, Start: redoubt.Position{Epoch: 1}})
	check(err)
	defer func() { check(j.Close()) }()
	image, err := blockdev.OpenImage(imagePath, 0)
	check(err)
	disk := redoubt.Disk{ID: 1, Name: "data", Size: image.Size()}
	group, err := blockdev.OpenGroup(j, []blockdev.Member{{Disk: disk, Backing: image}}, blockdev.GroupOptions{})
	check(err)

	// A server exports the group's volumes by name.
	volume, _ := group.Volume("data")
	server := blockdev.NewServer(blockdev.ServerOptions{})
	check(server.Add(blockdev.Export{Name: "data", Volume: volume}))
	listener, err := blockdev.ListenUnix(socket)
	check(err)
	go func() { check(server.Serve(listener)) }()

	// The client could also be QEMU or the kernel. Its flush waits for the journal, not for the image.
	client, err := nbdclient.Dial(context.Background(), nbdclient.Options{Socket: socket, Export: "data"})
	check(err)
	sector := make([]byte, redoubt.SectorSize)
	copy(sector, "hello")
	check(client.WriteAt(sector, 4096))
	check(client.Sync())
	check(client.Close())
	fmt.Println("the journal is durable up to LSN", j.Durable())

	// Reads see the write at once, whether or not it has reached the image.
	text := make([]byte, 5)
	check(volume.ReadAt(text, 4096))
	fmt.Printf("the volume has %q\n", text)

	// The group copies writes to the image in the background, and the rest when it is closed.
	check(server.Close())
	check(group.Close())
	content, err := os.ReadFile(imagePath)
	check(err)
	fmt.Printf("the image has %q\n", content[4096:4096+5])

	// Output:
	// the journal is durable up to LSN 1
	// the volume has "hello"
	// the image has "hello"
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
