package simulator

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const (
	// largeDisk is larger than a node's cache, and than the least that a node releases.
	largeDisk = "large"
	largeSize = 16 * mib

	// skipBurst is how much a client must write at once before a node skips its overlay.
	skipBurst = 32 * mib
	// shortSpace is the free space at which a node releases written blocks and hydrates none, but is far from full.
	shortSpace = 512 * mib
	// afterOutage is how long the clients continue once the network is back.
	afterOutage = 10 * time.Second
)

// outage cuts every link of a sound site with production, while clients read and write single sectors of
// its largest disk. Their requests may wait until faultLimit after the outage, but none may fail.
//
// First it rewrites that disk, and gets its blocks to be where blocks says: local, or only in the history
// because they were skipped, released or unhydrated. It then looks at the overlay's file to see whether they are.
//
// It leaves "survived with BLOCKS blocks" as the last output, with what it saw, unless it did nothing
// because the site was not sound. "after waiting for data" follows if health reported that.
func (s *site) outage(length time.Duration, blocks string) {
	s.lastOutput = ""
	s.detachConnected()
	node := s.awaitQuietProduction()
	if node == nil {
		return
	}
	defer s.endShortage()
	d := slices.MaxFunc(node.group.Disks, func(a, b *adminv1.Disk) int { return cmp.Compare(a.GetSize(), b.GetSize()) })
	o := &outageClients{site: s, disk: d, history: s.model.current(node.name), node: node, epoch: node.group.Head.GetEpoch()}
	serving := o.prepare(blocks)
	remote := s.awaitRemoteBlocks(serving, d)
	if s.logf("%d KiB of %s are not on %s", remote>>10, d.GetName(), serving.name); remote == 0 {
		blocks = "local"
	}
	fmt.Println(countPrefix + "outages with " + blocks + " blocks")
	if err := o.run(serving, length); err != nil {
		s.each("all", func(h *host) { s.refresh(h) })
		fail("outage not survived", "the network was off for %v, with %s blocks, and then: %v\n%s", length, blocks, err, s.describe())
	}
	s.lastOutput = "survived with " + blocks + " blocks"
	if o.reported {
		s.lastOutput += " after waiting for data"
		fmt.Println(countPrefix + "outages in which requests waited for data")
	}
}

// awaitQuietProduction ends the faults of the nodes. It returns the serving node once all nodes work, all
// data is redundant, and no job is about to end production. It returns nil if that does not happen.
func (s *site) awaitQuietProduction() *host {
	if s.nodesDamaged() || len(s.smallNodes()) > 0 || s.servingNode() == nil {
		return nil
	}
	s.interruption = nil
	s.net.Heal()
	s.each("secondary", s.makeRoom)
	for end, good := time.Now().Add(soundLimit), 0; time.Now().Before(end); time.Sleep(time.Second) {
		s.each("secondary", s.start)
		if node := s.servingNode(); node == nil || !s.quiet(node) {
			good = 0
		} else if good++; good >= 3 && s.checkServed(node) { // The nodes need a moment to report an earlier fault.
			return node
		}
	}
	s.logf("the site is not sound:\n%s", s.describe())
	return nil
}

func (s *site) quiet(serving *host) bool {
	g, members := serving.group, s.members(serving)
	unsound := func(n *adminv1.ClusterNode) bool {
		h := s.host(n.GetId())
		return h == nil || !strings.EqualFold(n.GetState(), states.NodeActive) || !fullyRedundant(h.group)
	}
	p := g.GetProduction()
	settled := g.GetJob() == nil && p.GetMovingTo() == "" && (len(members) < 3 || p.GetFlush() == p.GetWantedFlush())
	return settled && slices.Contains(strings.Fields(atSecondary), g.GetState()) && len(members) > 0 && !slices.ContainsFunc(members, unsound)
}

// memberHosts returns the hosts of the cluster's nodes. A node whose addition has failed runs, but is not among them.
func (s *site) memberHosts(node *host) (hosts []*host) {
	for _, n := range s.members(node) {
		hosts = append(hosts, s.named(n.GetId())...)
	}
	return hosts
}

// leaveShortSpace shrinks a node's file system until endShortage.
func (s *site) leaveShortSpace(h *host) {
	if s.mounts {
		h.capacity = usedBytes(h.path("data")) + shortSpace
		h.applyCapacity()
	}
}

func (s *site) endShortage() {
	for _, h := range s.smallNodes() {
		h.capacity = 0
		s.makeRoom(h)
	}
}

// awaitRemoteBlocks waits for a few seconds until the overlay of a disk without zeros has holes although
// no write is on its way there. It returns their size.
func (s *site) awaitRemoteBlocks(h *host, d *adminv1.Disk) uint64 {
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		var st unix.Stat_t
		g := s.refresh(h)
		applied := g.GetFigures() != nil && g.Figures.GetUnappliedWrites() == 0
		if applied && unix.Stat(overlayFile(h, d), &st) == nil && uint64(st.Blocks)*sectorSize+mib <= d.GetSize() {
			return d.GetSize() - uint64(st.Blocks)*sectorSize
		}
	}
	return 0
}

// overlayFile returns the path of the file in which a serving node has the blocks of a disk.
func overlayFile(h *host, d *adminv1.Disk) string {
	return h.path("data", "exports", group, fmt.Sprint("epoch-", h.group.GetHead().GetEpoch()), fmt.Sprintf("disk-%d.data", d.GetId()))
}

// outageClients use one disk during an outage. They know each of its bytes, including the noise that the
// model does not tell from zeros. One client writes, and only in even places. The others read odd places.
type outageClients struct {
	site *site
	disk *adminv1.Disk
	want []byte

	reported bool // at the end of the outage, the serving node reported requests that wait for data

	// The model takes all writes for those of the node that served the disks at first. A move changes no content.
	history *history
	node    *host
	epoch   uint64
}

// prepare tries to get the blocks to where the outage step wants them, and returns the serving node.
func (o *outageClients) prepare(blocks string) (serving *host) {
	s := o.site
	c, hangUp := s.connect(o.node, o.disk)
	defer hangUp()
	defer time.AfterFunc(2*faultLimit, hangUp).Stop()
	if err := o.rewrite(c, blocks == "skipped"); err != nil {
		fail("production stopped", "the site is sound, but: %v\n%s", err, s.describe())
	}
	hangUp()
	switch blocks {
	case "local", "skipped":
	case "released":
		s.leaveShortSpace(o.node)
	case "unhydrated":
		others := slices.DeleteFunc(s.memberHosts(o.node), func(h *host) bool { return h == o.node })
		for _, h := range others {
			s.leaveShortSpace(h)
		}
		if len(others) > 0 {
			s.redoubt(o.node, "failover", "move", group, "--to", pick(s, others).name)
			time.Sleep(3 * time.Second) // until the new node has a standby
		}
	default:
		panic("unknown state of blocks: " + blocks)
	}
	if serving = s.servingNode(); serving == nil {
		fail("production stopped", "the site is sound, but no node serves the disks\n%s", s.describe())
	}
	return serving
}

var errNoConnection = errors.New("a client cannot connect")

// rewrite writes the whole disk, in a burst or slowly. It keeps the sectors that the model knows, and gives
// each of the others noise that no other sector has ever had.
func (o *outageClients) rewrite(c *oracle.Client, burst bool) error {
	if c == nil {
		return errNoConnection
	}
	o.want = make([]byte, c.Size())
	if _, err := c.ReadAt(o.want, 0); err != nil {
		return err
	}
	for total := 0; total == 0 || burst && total < skipBurst; total += len(o.want) {
		pass := o.site.model.newStamp()
		for off := 0; off < len(o.want); off += sectorSize {
			if sector := o.want[off:][:sectorSize]; stampOf(sector) == zeros {
				copy(sector, noiseSector(pass, uint64(off)))
			}
		}
		for off := 0; off < len(o.want); off += mib {
			if err := c.Write(o.want[off:min(off+mib, len(o.want))], uint64(off), false); err != nil {
				return err
			}
			if !burst {
				time.Sleep(50 * time.Millisecond)
			}
		}
	}
	return c.Flush()
}

// noiseSector returns noise that compresses well, and is unique to a write and an offset.
func noiseSector(st stamp, off uint64) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64([]byte(noiseTag), uint64(st)<<32|off), sectorSize/16)
}

// run makes the outage, and returns the first error of each client. The writer and a reader use the socket
// of the serving node. Each other node has a reader too, whose requests it forwards.
func (o *outageClients) run(serving *host, length time.Duration) error {
	s := o.site
	nodes := append([]*host{serving}, s.memberHosts(serving)...)
	clients, errs := make([]*oracle.Client, len(nodes)), make([]error, len(nodes))
	for i, h := range nodes {
		c, hangUp := s.connect(h, o.disk)
		defer hangUp()
		defer time.AfterFunc(length+faultLimit, hangUp).Stop()
		if clients[i] = c; c == nil {
			return fmt.Errorf("on %s: %w", h.name, errNoConnection)
		}
	}
	s.do([]string{"cut", "all", "all"})
	began := time.Now()
	var wg sync.WaitGroup
	for i, c := range clients {
		random := rand.New(rand.NewPCG(s.rand.Uint64(), 0))
		wg.Go(func() {
			for ; errs[i] == nil && time.Since(began) < length+afterOutage; time.Sleep(writeInterval) {
				if i == 0 {
					errs[i] = o.write(c, random)
				} else {
					errs[i] = o.read(c, o.drawPlace(random, 1), random)
				}
				if errs[i] != nil {
					errs[i] = fmt.Errorf("after %v on %s: %w", time.Since(began), nodes[i].name, errs[i])
				}
			}
		})
	}
	time.Sleep(length)
	o.reported = s.reportsWaiting(serving)
	s.net.Heal()
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := clients[0].Flush(); err != nil {
		return err
	}
	if err := checkRead(clients[0], o.want, 0, uint64(len(o.want))); err != nil {
		return err
	}
	if now := s.servingNode(); now == nil || now.group.GetError() != "" {
		return errors.New("the group has failed")
	} else if s.reportsWaiting(now) {
		return errors.New("health still reports waiting requests")
	}
	return nil
}

func (s *site) reportsWaiting(h *host) bool {
	reasons, _ := s.allReasons(h)
	return slices.ContainsFunc(reasons, func(r *adminv1.HealthReason) bool {
		return r.GetCode() == "data-unreachable" && r.GetReportedBy() == ""
	})
}

// drawPlace returns the offset of an even or an odd place.
func (o *outageClients) drawPlace(random *rand.Rand, parity uint64) uint64 {
	return (2*random.Uint64N(uint64(len(o.want))/placeSize/2) + parity) * placeSize
}

// write changes some sectors of a block. Now and then it flushes or reads the block, which may have to wait.
// It is the only use of the model while the clients run.
func (o *outageClients) write(c *oracle.Client, random *rand.Rand) (err error) {
	const sectors = blockSize / sectorSize
	place, first := o.drawPlace(random, 0), random.Uint64N(sectors)
	w := write{disk: o.disk.GetName(), off: place + first*sectorSize, part: (1 + random.Uint64N(min(3, sectors-first))) * sectorSize, host: o.node, epoch: o.epoch}
	if random.IntN(4) == 0 {
		err = c.Zero(w.off, uint32(w.part), false)
	} else {
		w.stamp = o.site.model.newStamp()
		err = c.Write(w.stamp.data(w.part), w.off, false)
	}
	if err != nil {
		return err
	}
	copy(o.want[w.off:], w.stamp.data(w.part))
	o.site.model.wrote(o.history, w, true)
	switch random.IntN(8) {
	case 0:
		return c.Flush()
	case 1:
		return checkRead(c, o.want, place, blockSize)
	}
	return nil
}

// read checks some sectors of the place at an offset.
func (o *outageClients) read(c *oracle.Client, place uint64, random *rand.Rand) error {
	n := uint64(sectorSize) << random.IntN(8)
	return checkRead(c, o.want, place+random.Uint64N((placeSize-n)/sectorSize)*sectorSize, n)
}

// checkRead returns the error of a read, and fails if its data is not that of the image.
func checkRead(c *oracle.Client, image []byte, off, n uint64) error {
	got := make([]byte, n)
	if _, err := c.ReadAt(got, int64(off)); err != nil {
		return err
	}
	for sector := range slices.Chunk(got, sectorSize) {
		if want := image[off:][:sectorSize]; !bytes.Equal(sector, want) {
			fail("wrong production", "the sector at offset %d begins with %q\nbut its clients wrote %q", off, sector[:16], want[:16])
		}
		off += sectorSize
	}
	return nil
}
