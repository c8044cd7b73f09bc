package export

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const benchDisk = 64 << 20

// serveForBenchmark serves a full overlay and its journal, as an instance does, and connects to it.
func serveForBenchmark(b *testing.B, key fileKey) (*Instance, *oracle.Client) {
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	log, disk := slog.New(slog.DiscardHandler), redoubt.Disk{ID: 1, Name: "d", Size: benchDisk}
	in := &Instance{Spec: Spec{Kind: KindTest, Epoch: 1, Disks: []redoubt.Disk{disk}}, dir: b.TempDir(), Socket: b.TempDir() + "/s"}
	check(in.openFiles(key, 256<<20, log))
	in.overlays[0].setBase(zeroBase{})
	full := make([]byte, 64<<10)
	_, _ = rand.Read(full) // never fails
	for off := uint64(0); off < benchDisk; off += 64 << 10 {
		check(in.overlays[0].WriteAt(full, off))
	}
	check(in.overlays[0].Sync())
	var err error
	in.disks, err = blockdev.OpenGroup(in.journal, []blockdev.Member{{Disk: disk, Backing: in.overlays[0]}}, blockdev.GroupOptions{Logger: log})
	check(err)
	check(in.serve(&addresses{node: &node{o: Options{Listen: blockdev.ListenUnix}}}, log))
	client, err := oracle.Dial(context.Background(), in.Socket, disk.Name)
	check(err)
	b.Cleanup(func() {
		_ = client.Close()
		in.server.Shutdown(boundaryWait)
		check(errors.Join(in.disks.Close(), in.journal.Close()))
	})
	return in, client
}

// BenchmarkEncryption reports by how many percent encryption lengthens NBD requests, one at a time.
// It alternates between two exports, so that other load affects both. Reads come from the page cache,
// which is the worst case. The time of writes includes applying them to the overlay.
func BenchmarkEncryption(b *testing.B) {
	for _, op := range []string{"read", "write", "fua"} {
		for _, size := range []int{4 << 10, 256 << 10} {
			b.Run(fmt.Sprintf("%s%dK", op, size>>10), func(b *testing.B) {
				var ins [2]*Instance
				var clients [2]*oracle.Client
				ins[0], clients[0] = serveForBenchmark(b, fileKey{})
				ins[1], clients[1] = serveForBenchmark(b, fileKey{&testKey})
				buf, requests := make([]byte, size), 64
				_, _ = rand.Read(buf) // never fails
				var spent [2]time.Duration
				for round := 0; b.Loop(); round++ {
					for turn := range 2 {
						i, start := (round+turn)%2, time.Now()
						var err error
						for n := 0; n < requests && err == nil; n++ {
							if off := (round*requests + n) * 7919 * size % benchDisk; op == "read" {
								_, err = clients[i].ReadAt(buf, int64(off))
							} else {
								err = clients[i].Write(buf, uint64(off), op == "fua")
							}
						}
						if err == nil && op != "read" {
							err = ins[i].disks.Drain(b.Context())
						}
						if spent[i] += time.Since(start); err != nil {
							b.Fatal(err)
						}
					}
				}
				b.ReportMetric(float64(spent[0].Nanoseconds())/float64(b.N*requests), "ns/op")
				b.ReportMetric(100*(spent[1].Seconds()/spent[0].Seconds()-1), "%cost")
			})
		}
	}
}
