package catalog

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// A snapshot is a stream of records, written and read one at a time:
//
//	+------------+---------+-----------+--------+--------+-----+-------+
//	| "RDBTCAT1" | version | header    | nodes  | places | ... | end   |
//	| 8 bytes    | 4 bytes | record    | records         |     | record|
//	+------------+---------+-----------+--------+--------+-----+-------+
//
//	record:  | type 1 | length 4 | body | CRC 4 |
//
// The CRC32C of a record covers every byte of the stream before it, so records
// that are dropped, swapped or repeated are found. Numbers are big endian.
const (
	snapshotMagic   = "RDBTCAT1"
	snapshotVersion = 1

	recHeader    = 1 // index of the last applied entry
	recNode      = 2
	recPlace     = 3 // in the order of their numbers
	recGroup     = 4
	recSegs      = 5 // up to chunkLen segments of one epoch, in order
	recClient    = 6
	recEnd       = 7  // how many records came before
	recJoined    = 8  // chunkLen segments of one epoch, some of which share a record
	recMember    = 40 // what a node's record does not hold
	recMoves     = 41
	recCluster   = 42
	recRetain    = 60 // what is kept of a group
	recPlan      = 92 // a recovery plan, or a run of one
	recJobs      = 70 // what was and is done to a group
	recStands    = 75 // what operators decided about it
	recResized   = 76 // how its disks have changed
	recDisks     = 77 // the same, of a group that disks have joined or left
	recSectors   = 78 // the size of its disks' sectors, where that is unusual
	recForgotten = 79 // which epochs a group had that is not there any more
	recGaps      = 84 // where a group has no points
	recNamed     = 88 // bookmarks, their sets, recovery checks
	maxRecord    = 64 << 20
	recordHead   = 5

	recVerified = 80 // what comparisons of a group found
	recBinding  = 81 // the journal of a group's source
	recLives    = 82 // which life of it is the right one

	recRevision = 98 // of the documents
	recDocument = 99

	recLockClock = 140 // with the site's settings for retention locks
	recLock      = 141

	recCuts = 151 // an epoch in which only cuts are points

	recCompacted  = 180 // an epoch's segments that were replaced with packs
	recCompaction = 181 // a group's counts of compacted segments, jobs and packs
	recPacks      = 182 // up to chunkLen packs, in order
)

// freeze captures the state for a snapshot. What it shares with the live
// state is never changed in place: groups and answers by habit, histories by
// the new generation.
func (s *state) freeze() *state {
	f := &state{index: s.index, cluster: s.cluster, nodes: maps.Clone(s.nodes), groups: maps.Clone(s.groups), retain: maps.Clone(s.retain), jobs: maps.Clone(s.jobs), gaps: maps.Clone(s.gaps),
		places: places{list: slices.Clip(s.places.list)},
		epochs: make(map[epochKey]*history, len(s.epochs)), clients: make(map[ClientID]*client, len(s.clients)), moves: maps.Clone(s.moves), stands: maps.Clone(s.stands), resized: maps.Clone(s.resized),
		marks: maps.Clone(s.marks), sets: maps.Clone(s.sets), checks: maps.Clone(s.checks),
		verified: maps.Clone(s.verified), bindings: maps.Clone(s.bindings), lives: maps.Clone(s.lives), sectors: maps.Clone(s.sectors), forgotten: maps.Clone(s.forgotten), plans: maps.Clone(s.plans), runs: maps.Clone(s.runs)}
	f.documents = s.documents.clone()
	f.cuts, f.packs = maps.Clone(s.cuts), s.freezePacks()
	f.locks = s.locks
	f.locks.of = maps.Clone(s.locks.of)
	for k, h := range s.epochs {
		frozen := h.freeze()
		f.epochs[k] = &frozen
	}
	for k, c := range s.clients {
		f.clients[k] = &client{floor: c.floor, last: c.last, answers: maps.Clone(c.answers)}
	}
	s.gen++
	return f
}

// Snapshot is a captured catalog with its dedupe table. It does not change.
type Snapshot struct{ s *state }

// ReadSnapshot reads what Write wrote. Damage is ErrCorrupt, a newer format
// ErrVersion.
func ReadSnapshot(r io.Reader) (*Snapshot, error) {
	s, err := readSnapshot(r)
	if err != nil {
		return nil, err
	}
	return &Snapshot{s: s}, nil
}

// Nodes lists every node that was ever named.
func (p *Snapshot) Nodes() (out []NodeInfo) {
	for _, id := range p.s.nodeIDs() {
		out = append(out, p.s.nodes[id])
	}
	return out
}

// Cluster returns the identity of the cluster, if it had one.
func (p *Snapshot) Cluster() string { return p.s.cluster }

// Write streams the snapshot to w.
func (p *Snapshot) Write(w io.Writer) error { return writeSnapshot(w, p.s) }

// snapshotWriter writes records and keeps the running checksum.
type snapshotWriter struct {
	w   *bufio.Writer
	cd  coder // holds one record, and is used again
	crc uint32
	n   uint64
	err error
}

func (w *snapshotWriter) raw(b []byte) {
	if w.err == nil {
		_, w.err = w.w.Write(b)
	}
}

func (w *snapshotWriter) record(typ uint8, fill func(cd *coder)) {
	cd := &w.cd
	cd.b = append(cd.b[:0], typ, 0, 0, 0, 0) // The length follows from the body.
	fill(cd)
	n := len(cd.b) - recordHead
	if n > maxRecord && w.err == nil { // no node could read it: the log is kept instead
		w.err = fail("write catalog snapshot", "", fmt.Errorf("a snapshot record of type %d has %d bytes, but the limit is %d: %w", typ, n, maxRecord, redoubt.ErrInvalid),
			"the Raft log grows until a snapshot can be written; use a retention policy that keeps fewer recovery points")
	}
	binary.BigEndian.PutUint32(cd.b[1:], uint32(n))
	w.crc = redoubt.ChecksumUpdate(w.crc, cd.b)
	cd.u32(&w.crc)
	w.raw(cd.b)
	w.n++
}

// ofGroup writes a record whose body starts with the name of a group.
func (w *snapshotWriter) ofGroup(typ uint8, id redoubt.GroupID, fill func(cd *coder)) {
	w.record(typ, func(cd *coder) { cd.groupID(&id); fill(cd) })
}

func writeSnapshot(out io.Writer, s *state) error {
	w := &snapshotWriter{w: bufio.NewWriterSize(out, 256<<10)}
	preface := binary.BigEndian.AppendUint32([]byte(snapshotMagic), snapshotVersion)
	w.crc = redoubt.Checksum(preface)
	w.raw(preface)
	w.record(recHeader, func(cd *coder) { cd.u64(&s.index) })
	w.identity(s)
	for _, id := range s.nodeIDs() {
		n := s.nodes[id]
		w.record(recNode, func(cd *coder) { cd.node(&n) })
		w.member(n)
	}
	for _, p := range s.places.list {
		w.record(recPlace, func(cd *coder) { cd.placement(&p.k, &p.m, &p.nodes) })
	}
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[id]
		w.record(recGroup, func(cd *coder) { cd.group(g) })
		if r, ok := s.retain[id]; ok {
			w.ofGroup(recRetain, id, func(cd *coder) { cd.retention(r) })
		}
		if js, ok := s.jobs[id]; ok {
			w.ofGroup(recJobs, id, func(cd *coder) { cd.jobs(js) })
		}
		if st, ok := s.stands[id]; ok {
			w.ofGroup(recStands, id, func(cd *coder) { cd.standing(st) })
		}
		if events := s.resized[id]; len(events) > 0 {
			typ := uint8(recResized)
			if changedSet(events) {
				typ = recDisks
			}
			w.ofGroup(typ, id, func(cd *coder) { cd.diskEvents(&events) })
		}
		if sizes := s.sectors[id]; len(sizes) > 0 {
			w.ofGroup(recSectors, id, func(cd *coder) { cd.sectors(&sizes) })
		}
		if gaps := s.gaps[id]; len(gaps) > 0 {
			w.ofGroup(recGaps, id, func(cd *coder) { cd.gaps(&gaps) })
		}
		for _, f := range g.Lineage {
			w.segments(epochKey{id, f.Epoch}, s.history(id, f.Epoch))
		}
		w.cuts(s, id)
		w.packs(s, g)
	}
	w.moves(s)
	w.named(s)
	w.verified(s)
	w.bindings(s)
	w.lives(s)
	w.forgotten(s)
	w.recovery(s)
	w.documents(s)
	w.locks(s)
	ids := slices.SortedFunc(maps.Keys(s.clients), func(a, b ClientID) int { return slices.Compare(a[:], b[:]) })
	for _, id := range ids {
		w.record(recClient, func(cd *coder) { cd.client(&id, s.clients[id]) })
	}
	n := w.n
	w.record(recEnd, func(cd *coder) { cd.u64(&n) })
	if w.err != nil {
		return w.err
	}
	return w.w.Flush()
}

func (w *snapshotWriter) segments(k epochKey, h *history) {
	w.compacted(k, h)
	for i := range h.chunks {
		c := &h.chunks[i]
		typ := uint8(recSegs)
		if c.starts != nil {
			typ = recJoined
		}
		w.ofGroup(typ, k.group, func(cd *coder) {
			cd.epoch(&k.epoch)
			cd.writeCount(len(c.recs))
			for j := range c.recs {
				if typ == recJoined {
					span := c.span(j)
					cd.uvar(&span)
				}
				cd.b = appendRecord(cd.b, &c.recs[j])
			}
		})
	}
}

func (cd *coder) client(id *ClientID, c *client) {
	cd.array(id[:])
	cd.u64(&c.floor)
	cd.u64(&c.last)
	sortedMap(cd, &c.answers, cmp.Compare, Window, "number of replies that the catalog keeps for retried requests", func(serial *uint64, answer *[]byte) {
		cd.u64(serial)
		cd.bytes(answer, maxRecord, "answer")
	})
}

// appendRecord and readRecord are separate because records are nearly all of a
// snapshot, and one description for both directions makes writing it 40% slower.
func appendRecord(b []byte, r *record) []byte {
	b = binary.AppendUvarint(b, uint64(r.first))
	b = binary.AppendUvarint(b, uint64(r.last))
	b = binary.BigEndian.AppendUint64(b, uint64(r.firstTime))
	b = binary.BigEndian.AppendUint64(b, uint64(r.lastTime))
	b = binary.AppendUvarint(b, uint64(r.baseline))
	for _, v := range [...]uint32{r.size, r.headLen, r.shardSize, r.crc, r.stored, r.place} {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}

func (cd *coder) readRecord(r *record) {
	cd.lsn(&r.first)
	cd.lsn(&r.last)
	cd.i64(&r.firstTime)
	cd.i64(&r.lastTime)
	cd.lsn(&r.baseline)
	if p := cd.take(6 * 4); p != nil {
		u32 := func(i int) uint32 { return binary.BigEndian.Uint32(p[4*i:]) }
		r.size, r.headLen, r.shardSize, r.crc, r.stored, r.place = u32(0), u32(1), u32(2), u32(3), u32(4), u32(5)
	}
}
