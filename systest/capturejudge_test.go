package systest

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/virt"
	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

// capturePatience bounds the wait for a recovery point.
const capturePatience = 2 * time.Minute

// pointsPerSample is how many of the new points are checked at a time. A busy computer creates
// points faster than it can check them.
const pointsPerSample = 6

var captureEveryPoint = flag.Bool("capture.every", false, "check every recovery point of a captured VM instead of a sample")

// captureModel is what the disks of a captured VM must hold, known without asking Redoubt.
type captureModel struct {
	acked   ledger.Entry // the last one that the guest has reported
	reports []guestReport
	ballast [][]byte // by disk
	// oldBallast is accepted as well after the test has changed a disk, until a point has the change.
	oldBallast [][]byte

	newest  *adminv1.Point // the last one checked
	entries []ledger.Entry // of that point
	checked int            // points with new entries
}

// guestReport says that an entry had been acknowledged by a certain time.
type guestReport struct {
	ledger.Entry
	by time.Time
}

func hasEntry(entries []ledger.Entry, e ledger.Entry) bool {
	return uint64(len(entries)) >= e.N && entries[e.N-1].Boot == e.Boot
}

// runsAt waits until the guest writes on h. An I/O error or wrong data in the guest fails the test.
func (b *captureBed) runsAt(h captureHost) {
	b.Helper()
	b.at, b.acked = h, h.Acknowledged(vmName, h.Acknowledged(vmName, 0).N+1)
	b.reports = append(b.reports, guestReport{b.acked, time.Now()})
}

// runsOn is runsAt without a boot in between.
func (b *captureBed) runsOn(h captureHost) {
	b.Helper()
	before := b.acked
	if b.runsAt(h); b.acked.Boot != before.Boot {
		b.Fatal("the guest has booted again")
	}
}

// rewind tells the model that the disks are about to return to an earlier state.
func (b *captureBed) rewind() { b.reports = nil }

// changeBallast tells the model that the test writes data at an offset of a disk, or behind its end.
func (b *captureBed) changeBallast(disk, off int, data []byte) {
	off -= ledger.Size
	changed := make([]byte, max(len(b.ballast[disk]), off+len(data)))
	copy(changed, b.ballast[disk])
	copy(changed[off:], data)
	b.oldBallast = slices.Clone(b.ballast)
	b.ballast[disk] = changed
}

func (b *bed) dialNode() *admin.Client {
	c, err := admin.Dial("unix:"+b.site.Targets[0].AdminSocket(), nil)
	b.must(err)
	return c
}

func pointPosition(p *adminv1.Point) redoubt.Position {
	return redoubt.Position{Epoch: redoubt.Epoch(p.GetPosition().GetEpoch()), LSN: redoubt.LSN(p.GetPosition().GetLsn())}
}

// points lists the recovery points, oldest first.
func (b *bed) points() []*adminv1.Point {
	b.Helper()
	c := b.dialNode()
	defer c.Close()
	r, err := c.ListPoints(b.ctx, &adminv1.ListPointsRequest{Group: b.site.Group, Limit: 10000})
	b.must(err)
	slices.Reverse(r.Points)
	return r.Points
}

// awaitPoint checks new points, until one has all that the model knows of.
func (b *captureBed) awaitPoint() {
	b.Helper()
	for end := time.Now().Add(capturePatience); ; time.Sleep(300 * time.Millisecond) {
		overdue := time.Now().After(end) // the time spent checking these points does not count
		unchecked := slices.DeleteFunc(b.points(), func(p *adminv1.Point) bool {
			at, last := pointPosition(p), pointPosition(b.newest)
			return at.Epoch < last.Epoch || at.Epoch == last.Epoch && at.LSN <= last.LSN
		})
		for i, p := range unchecked {
			sampled := (len(unchecked)-1-i)%(1+len(unchecked)/pointsPerSample) == 0
			beginsEpoch := pointPosition(p).Epoch != pointPosition(b.newest).Epoch
			if *captureEveryPoint || sampled || beginsEpoch {
				b.checkPoint(p)
			}
		}
		if hasEntry(b.entries, b.acked) && b.oldBallast == nil {
			return
		}
		if overdue {
			status, _ := b.try(b.at, "status", vmName)
			b.Fatalf("no point has entry %d and the current ballast; the newest, %s, has %d entries\n%s", b.acked.N, pointPosition(b.newest), len(b.entries), status)
		}
	}
}

// checkPoint checks that a point is one state of both disks, and not older than its time says.
func (b *captureBed) checkPoint(p *adminv1.Point) {
	b.Helper()
	entries := b.checkDisks("point "+pointPosition(p).String(), b.readPoint(p, b.diskNames[0]), b.readPoint(p, b.diskNames[1]))
	for _, r := range b.reports {
		if r.by.Before(p.Time.AsTime()) && !hasEntry(entries, r.Entry) {
			b.Fatalf("point %s of %s has %d entries, and lacks %+v, which was acknowledged by %s", pointPosition(p), p.Time.AsTime(), len(entries), r.Entry, r.by)
		}
	}
	if len(entries) != len(b.entries) {
		b.checked++
	}
	b.newest, b.entries = p, entries
}

// checkDisks checks every byte of both disks, and returns their ledger.
func (b *captureBed) checkDisks(what string, vda, vdb []byte) []ledger.Entry {
	b.Helper()
	entries, err := ledger.Read(bytes.NewReader(vda), bytes.NewReader(vdb))
	if err != nil {
		b.Fatalf("%s is not a prefix of the guest's writes: %v", what, err)
	}
	if got := [][]byte{vda[ledger.Size:], vdb[ledger.Size:]}; slices.EqualFunc(got, b.ballast, bytes.Equal) {
		b.oldBallast = nil
	} else if !slices.EqualFunc(got, b.oldBallast, bytes.Equal) {
		b.Fatalf("%s has the wrong ballast; its disks have %d and %d bytes", what, len(vda), len(vdb))
	}
	return entries
}

func (b *bed) readPoint(p *adminv1.Point, disk string) []byte {
	b.Helper()
	return b.readDisk(&adminv1.ReadPointRequest{Group: b.site.Group, Disk: disk, Point: &adminv1.PointSpec{At: &adminv1.PointSpec_Position{Position: p.Position}}})
}

func (b *bed) readDisk(r *adminv1.ReadPointRequest) (content []byte) {
	b.Helper()
	c := b.dialNode()
	defer c.Close()
	stream, err := c.ReadPoint(b.ctx, r)
	b.must(err)
	defer stream.Close()
	for stream.Receive() {
		switch part := stream.Msg(); {
		case part.GetHeader() != nil:
			content = make([]byte, part.GetHeader().Size)
		case part.GetData() != nil:
			copy(content[part.GetData().Off:], part.GetData().Data)
		}
	}
	if err := stream.Err(); err != nil {
		b.Fatalf("read %v: %v", r, err)
	}
	return content
}

// readImage reads a disk that no guest writes to. The daemon, or a VM in its firmware, may have it open.
func (b *captureBed) readImage(d virt.Disk) []byte {
	b.Helper()
	raw := filepath.Join(b.TempDir(), "raw")
	b.hosts[0].Run("qemu-img", "convert", "--force-share", "-f", d.Format, d.Source(), raw)
	content, err := os.ReadFile(raw)
	b.must(err)
	return content
}

// movedTo checks that the guest has shut down properly, and continues on h from its last write.
func (b *captureBed) movedTo(h captureHost) {
	b.Helper()
	before := b.acked
	b.must(idle(b.at.Host))
	b.runsAt(h)
	b.stillProtected(fmt.Sprint("the move to ", h.daemon.Name))
	first := slices.IndexFunc(b.entries, func(e ledger.Entry) bool { return e.Boot == b.acked.Boot })
	if first < 1 || !b.entries[first-1].Closing || b.entries[first-1].Boot != before.Boot {
		b.Fatalf("the guest had reported %+v, and continues after entry %d, which is not that of its shutdown", before, first)
	}
}

// failBack commits a failover and returns the VM to h, without a full copy in either direction.
func (b *captureBed) failBack(h captureHost) {
	b.Helper()
	b.on(b.node, "failover", "commit", vmName)
	b.on(b.node, "reverse", vmName, "--wait")
	_, g, err := b.site.Status(b.ctx, b.node.daemon)
	b.must(err)
	if sent := g.GetReverse().GetWireBytes(); sent == 0 || sent > ballastSize*3/4 {
		b.Fatalf("reverse replication has sent %d bytes; want only the differences", sent)
	}
	b.startsNowhere()
	b.on(b.node, "failback", vmName)
	b.movedTo(h)
}
