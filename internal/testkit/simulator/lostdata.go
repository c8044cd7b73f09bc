package simulator

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// writeIntoLostData destroys the beginning of the largest segment, fails over, and overwrites the blocks that
// cannot be read: first one sector of each, then the others. Each write must succeed and be readable, also
// if the nodes are restarted in between. A sector that is still lost must fail or be right.
//
// The writes change nothing in the model, because they repeat the lost stamps. The step leaves "healed"
// as the last output if the disk had lost blocks.
func (s *site) writeIntoLostData(node string, restart bool) {
	s.lastOutput = ""
	if s.vm != nil || s.nodesDamaged() || s.model.doubt > 0 || s.protected() == nil {
		return
	}
	s.churn(12)
	time.Sleep(20 * time.Second) // until the image has all writes
	var targets []string
	for _, h := range s.named("secondary") {
		targets = append(targets, h.name, "start")
	}
	want, err := os.ReadFile(imagePath("data"))
	if err != nil || s.protected() == nil {
		return
	}
	if s.damageHistory(false, 0, targets, true); !s.bitsFlipped || !s.operate(node, []string{"failover", "unplanned", group, "--allow-unreadable"}) {
		return
	}
	var lost []uint64 // the offsets of the sectors
	s.withLostData("looking for lost blocks", func(c *oracle.Client) error {
		for off := uint64(0); off < c.Size(); off += blockSize {
			_, err := c.ReadAt(make([]byte, blockSize), int64(off))
			if err != nil && !errors.Is(err, syscall.EIO) {
				return err
			}
			for i := uint64(0); err != nil && i < blockSize; i += sectorSize {
				lost = append(lost, off+i)
			}
		}
		return nil
	})
	if s.lastOutput = ""; len(lost) == 0 {
		return
	}
	s.logf("%d sectors are lost, from offset %d", len(lost), lost[0])
	fmt.Println(countPrefix + "failovers with writes into lost blocks")
	fresh, first := s.model.newStamp(), s.rand.Uint64N(blockSize/sectorSize)*sectorSize
	for _, last := range []bool{false, true} {
		chosen := func(off uint64) bool { return (off%blockSize != first) == last }
		s.withLostData("writing into lost blocks", func(c *oracle.Client) error {
			for _, off := range lost {
				if !chosen(off) {
					continue
				}
				if stampOf(want[off:][:sectorSize]) == zeros {
					copy(want[off:], noiseSector(fresh, off))
				}
				if err := c.Write(want[off:][:sectorSize], off, false); err != nil {
					return err
				}
			}
			time.Sleep(time.Second) // until the overlay has the writes
			return c.Flush()
		})
		if restart {
			s.doAll("crash secondary; start secondary; wait 10s")
		}
		s.withLostData("reading what was written into lost blocks", func(c *oracle.Client) error {
			for _, off := range lost {
				if err := checkRead(c, want, off, sectorSize); err != nil && (last || chosen(off) || !errors.Is(err, syscall.EIO)) {
					return fmt.Errorf("offset %d: %w", off, err)
				}
			}
			return nil
		})
	}
	s.lastOutput = "healed"
}

// withLostData calls use with a client of production's disk "data", and fails if that returns an error.
func (s *site) withLostData(doing string, use func(*oracle.Client) error) {
	err := errors.New("no node serves the disks")
	if h := s.servingNode(); h != nil {
		i := slices.IndexFunc(h.group.Disks, func(d *adminv1.Disk) bool { return d.GetName() == "data" })
		c, hangUp := s.connect(h, h.group.Disks[i])
		defer hangUp()
		defer time.AfterFunc(faultLimit, hangUp).Stop()
		if err = errNoConnection; c != nil {
			err = use(c)
		}
	}
	if err != nil {
		s.each("all", func(h *host) { s.refresh(h) })
		fail("loss spreads", "%s: %v\n%s", doing, err, s.describe())
	}
}
