package simulator

import (
	"cmp"
	"encoding/binary"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing/synctest"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const (
	// compactionTime allows for the pruning pass that moves the horizon, and for the one after it.
	compactionTime = 150 * time.Second
	// repairTime is how long the nodes get for a scrub and for the repair of what it finds.
	repairTime = 40 * time.Second
)

// recordParts are the places of a shard's record in which a bit can be flipped: the middle of its
// header, the IV in that header, the table of writes, and the first and last byte of the shard.
var recordParts = []string{"header", "iv", "head", "start", "end"}

// storedObject is a segment or a pack.
type storedObject struct{ epoch, number uint64 }

func (o storedObject) isPack() bool { return o.epoch&(1<<62) != 0 }

// shardRecord is a record in a node's shard log. docs/internals/formats/shardlog.md has the format.
type shardRecord struct {
	path                    string
	offset                  int64
	index, k                int
	header, head, shardSize int64 // lengths
}

// byteOf returns the offset in the file of a byte in one of recordParts.
func (r shardRecord) byteOf(part string) int64 {
	switch part {
	case "header":
		return r.offset + r.header/2
	case "iv": // The CRCs of the head, of each chunk and of the header follow it.
		chunks := (r.shardSize + blockSize - 1) / blockSize
		return r.offset + r.header - 4*(chunks+2) - 1
	case "head":
		return r.offset + r.header + r.head/2
	case "start":
		return r.offset + r.header + r.head
	case "end":
		return r.offset + r.header + r.head + r.shardSize - 1
	}
	panic("unknown part of a record: " + part)
}

// shardRecords reads a node's shard log without Redoubt's code, and returns the last shard of each object.
func shardRecords(h *host) map[storedObject]shardRecord {
	const sector, typeShard, onlyHead = 512, 1, 255
	le, records := binary.LittleEndian, map[storedObject]shardRecord{}
	paths, err := filepath.Glob(h.path("data", "target", "shards", "*.shards"))
	must(err)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		must(err)
		for off := sector; off+sector <= len(data); off += sector {
			b := data[off:]
			if string(b[:4]) != "RDSR" || le.Uint64(b[24:]) != uint64(off) || b[7] == onlyHead {
				continue
			}
			o := storedObject{epoch: le.Uint64(b[40:]), number: le.Uint64(b[48:])}
			records[o] = shardRecord{path: path, offset: int64(off), index: int(b[7]), k: int(b[8]),
				header: int64(le.Uint32(b[12:])), head: int64(le.Uint32(b[64:])), shardSize: int64(le.Uint32(b[68:]))}
			if b[6] != typeShard {
				delete(records, o)
			}
		}
	}
	return records
}

// compact shortens the policy, and writes until the history has a new pack.
func (s *site) compact() {
	s.lastOutput = ""
	node := s.protected()
	if node == nil || !s.operate(node.name, []string{"retention", "set", group, longPolicy}) {
		return
	}
	newestPack := func() (newest uint64) {
		synctest.Wait()
		for o := range shardRecords(node) {
			if o.isPack() {
				newest = max(newest, o.number+1)
			}
		}
		return newest
	}
	before := newestPack()
	s.churn(0)
	s.churn(8)
	for end := time.Now().Add(compactionTime); time.Now().Before(end); time.Sleep(10 * time.Second) {
		if newestPack() > before {
			s.lastOutput = "compacted"
			return
		}
		s.write("write", "data", 0) // Points age only while the group is written to.
	}
}

// damageHistory flips a bit in the shards of one pack or segment, and has the nodes scrub. rank chooses
// the object, beginning with the largest. targets is pairs of a node and one of recordParts.
//
// If the other shards can make up for the damage, the site must repair it by itself. Otherwise the
// step needs a source that still has the disks, so that the operator can get the data back. With
// hostAway, that source is stopped first, so that it does not send the data again by itself.
func (s *site) damageHistory(pack bool, rank int, targets []string, hostAway bool) {
	s.lastOutput = ""
	hostIntact := s.protected() != nil && s.model.doubt == 0
	nodes := s.named("secondary")
	unsound := func(h *host) bool { return !fullyRedundant(s.refresh(h)) }
	if s.victim != nil || s.model.secondaryRestored || len(s.smallNodes()) > 0 || slices.ContainsFunc(nodes, unsound) {
		return
	}
	if hostAway {
		s.stop(s.source())
	}
	earlierLoss := nodes[0].group.GetRedundancy().GetAcceptedSegments() > 0 // The same object may be hit again.
	s.stop(nodes...)                                                        // Their caches would hide the damage.
	flips, repairable := s.chooseFlips(pack, rank, targets)
	repairable = repairable && !earlierLoss
	if !repairable && !hostIntact {
		flips = nil
	}
	for _, f := range flips {
		data, err := os.ReadFile(f.path)
		must(err)
		must(writeAt(f.path, []byte{data[f.offset] ^ 4}, f.offset))
	}
	s.each("secondary", s.start)
	if len(flips) == 0 {
		return
	}
	if s.bitsFlipped, s.lastOutput = true, "damaged"; !repairable {
		s.model.forgive() // The lost data may be that of a branch.
	}
	time.Sleep(5 * time.Second) // for an election
	for _, h := range nodes {
		s.redoubt(h, "node", "scrub", h.name, "--now")
	}
	time.Sleep(repairTime / 4)
	for end := time.Now().Add(repairTime); repairable && slices.ContainsFunc(nodes, unsound); time.Sleep(time.Second) {
		if time.Now().After(end) {
			fail("lost history", "the other shards make up for the flipped bits, but the site has not repaired them\n%s", s.describe())
		}
	}
}

// flip is the place of a byte in a file.
type flip struct {
	path   string
	offset int64
}

// chooseFlips returns the bytes that damageHistory changes, and whether the object certainly survives that.
func (s *site) chooseFlips(pack bool, rank int, targets []string) (flips []flip, repairable bool) {
	shards := map[storedObject]map[string]shardRecord{} // by node
	sizes := map[storedObject]int64{}
	for _, h := range s.named("secondary") {
		for o, r := range shardRecords(h) {
			if o.isPack() != pack {
				continue
			}
			if shards[o] == nil {
				shards[o] = map[string]shardRecord{}
			}
			shards[o][h.name], sizes[o] = r, r.shardSize
		}
	}
	objects := slices.SortedFunc(maps.Keys(shards), func(a, b storedObject) int {
		return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.number, b.number))
	})
	if len(objects) == 0 {
		return nil, true
	}
	o := objects[rank%len(objects)]
	var parts []string
	for target := range slices.Chunk(targets, 2) {
		if r, ok := shards[o][target[0]]; ok {
			s.logf("flipping a bit in the %s of shard %d of %d/%d on %s, which has %d bytes", target[1], r.index, o.epoch, o.number, target[0], r.shardSize)
			flips, parts = append(flips, flip{r.path, r.byteOf(target[1])}), append(parts, target[1])
		}
	}
	indexes, k := map[int]bool{}, 0
	for _, r := range shards[o] {
		indexes[r.index], k = true, r.k
	}
	spare := len(indexes) - k
	slices.Sort(parts)
	inDifferentStripes := slices.Equal(parts, []string{"end", "start"}) && sizes[o] > blockSize
	return flips, len(flips) <= spare || spare > 0 && inDifferentStripes
}

func fullyRedundant(g *adminv1.Group) bool {
	r := g.GetRedundancy()
	return g != nil && r.GetDegradedSegments()+r.GetBareSegments()+r.GetLostSegments()+r.GetUncopiedSegments() == 0
}

// onlyBitsFlipped reports whether damageHistory is the only reason why the nodes can have lost data.
// The operator then expects to keep the rest of the history.
func (s *site) onlyBitsFlipped() bool {
	return s.bitsFlipped && s.victim == nil && !s.model.secondaryRestored
}

// rescuePartial follows damageHistory. Whatever that has destroyed, the command must write an image,
// and each block of it must be zeros or right.
func (s *site) rescuePartial() {
	s.checkProduction()
	node := s.answeringNode()
	if !s.onlyBitsFlipped() || node == nil || node.group.GetState() != states.Protected {
		return
	}
	got := s.rescue("--partial")
	if got == nil {
		fail("no rescue", "after flipped bits, redoubt rescue --partial writes no image:\n%s", s.lastOutput)
	}
	agrees := func(c content) bool {
		rest := maps.Clone(c["data"])
		maps.DeleteFunc(rest, func(off uint64, _ stamp) bool { return got[off] == zeros })
		return content{"data": got}.matches(content{"data": rest}, s.model.doubt)
	}
	if !slices.ContainsFunc(s.model.seen, agrees) {
		fail("wrong point", "redoubt rescue --partial wrote %v, which production never had", content{"data": got})
	}
}

// resendLostData follows a hint to get the data that flipped bits have destroyed from the source.
func (s *site) resendLostData(node *host) bool {
	if node == nil || !s.bitsFlipped || node.group.GetState() != states.Protected || !hinted(node.group, "redoubt resync g") {
		return false
	}
	return s.operate(node.name, []string{"resync", group})
}
