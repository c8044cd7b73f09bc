package ship_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// This example replicates two writes from the journal of host1 to the node t1, over TLS.
func Example() {
	dir, err := os.MkdirTemp("", "ship")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	check(pki.InitCA(filepath.Join(dir, "ca"), "example", time.Hour))
	host, node := issue(dir, pki.RoleSource, "host1"), issue(dir, pki.RoleTarget, "t1")

	// On the node, a Receiver checks what arrives and passes it to a Sink.
	port, err := netmux.Listen("127.0.0.1:0", node, slog.New(slog.DiscardHandler))
	check(err)
	defer func() { check(port.Close()) }()
	receiver := ship.NewReceiver(ship.ReceiverOptions{Sink: &printer{committed: redoubt.Position{Epoch: 1}}})
	defer func() { check(receiver.Close()) }()
	listener := port.Listener(netmux.ProtoShip, pki.RoleSource)
	go func() { check(receiver.Serve(listener)) }()

	// On the host, package blockdev normally fills the journal.
	j, err := journal.Open(filepath.Join(dir, "journal"), journal.Options{Create: true, SegmentSize: journal.MinSegmentSize, Start: redoubt.Position{Epoch: 1}})
	check(err)
	defer func() { check(j.Close()) }()
	for i, data := range [][]byte{[]byte("hello"), []byte("world")} {
		extent := redoubt.Extent{Off: uint64(i) * 4096, Len: uint64(len(data))}
		check(j.Append([]redoubt.Write{{Kind: redoubt.KindWrite, Disk: 1, Extent: extent, Data: data, CRC: redoubt.Checksum(data)}}))
	}

	// A Sender follows the journal, and reconnects when necessary, until its context ends.
	// This one is stopped once the node has acknowledged everything.
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	sender := ship.NewSender(ship.SenderOptions{
		Journal: j,
		Cursor:  "site",
		Hello: func() ship.Hello {
			return ship.Hello{Group: "shop", UUID: "1", Source: "host1", Disks: []redoubt.Disk{{ID: 1, Name: "data", Size: 1 << 20}}}
		},
		Addrs: func() []string { return []string{port.Addr().String()} },
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return netmux.Dial(ctx, addr, netmux.ProtoShip, host, pki.RoleTarget)
		},
		OnAck: func() {
			if j.Cursors()["site"] == j.Head().LSN {
				stop()
			}
		},
	})
	err = sender.Run(ctx)
	fmt.Printf("acknowledged up to LSN %d, then: %v\n", j.Cursors()["site"], err)

	// Output:
	// received LSN 1: "hello" at offset 0
	// received LSN 2: "world" at offset 4096
	// acknowledged up to LSN 2, then: context canceled
}

// printer is a Sink, and its own Stream. It prints the writes that package target would store.
type printer struct {
	mu        sync.Mutex
	committed redoubt.Position
}

// Hello accepts the sender, which continues after the committed position.
func (p *printer) Hello(context.Context, pki.Identity, ship.Hello) (ship.Welcome, ship.Stream, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return ship.Welcome{Epoch: 1, Writer: "source/host1", Committed: p.committed}, p, nil
}

// Append takes the next batch of writes. Calling done acknowledges them, so a real Sink first makes them durable.
func (p *printer) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	writes, err := d.Writes()
	check(err)
	for _, w := range writes {
		fmt.Printf("received LSN %d: %q at offset %d\n", w.LSN, w.Data, w.Extent.Off)
	}
	p.mu.Lock()
	p.committed = d.Position()
	p.mu.Unlock()
	done(d.Position(), nil)
}

func (*printer) Begin(redoubt.LSN) error                               { return nil }
func (*printer) Heartbeat(redoubt.LSN, int64, int64)                   {}
func (*printer) Dirty(func(redoubt.DiskID, redoubt.Extent) bool) error { return nil }
func (*printer) Close()                                                {}

// issue returns a new certificate from the authority in dir.
func issue(dir string, role pki.Role, name string) *pki.Credentials {
	check(pki.Issue(filepath.Join(dir, "ca"), filepath.Join(dir, name), pki.Identity{Role: role, Name: name}, nil, time.Hour))
	credentials, err := pki.Load(filepath.Join(dir, name))
	check(err)
	return credentials
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
