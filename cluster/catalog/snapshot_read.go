package catalog

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// readSnapshot builds a state from a snapshot's stream. Damage is ErrCorrupt,
// a newer format ErrVersion.
func readSnapshot(in io.Reader) (*state, error) {
	r := &snapshotReader{r: bufio.NewReaderSize(in, 256<<10)}
	if err := r.preface(); err != nil {
		return nil, err
	}
	s, cd := newState(), new(coder)
	for {
		typ, body, err := r.record()
		if err != nil {
			return nil, err
		}
		if r.n == 1 && typ != recHeader {
			return nil, fmt.Errorf("the snapshot has no header: %w", redoubt.ErrCorrupt)
		}
		*cd = *newDecoder(body)
		if typ == recEnd {
			if n := read(cd.u64); n != r.n-1 || cd.done() != nil {
				return nil, fmt.Errorf("the snapshot's end record is invalid: %w", redoubt.ErrCorrupt)
			}
			if _, err := r.r.ReadByte(); !errors.Is(err, io.EOF) {
				return nil, fmt.Errorf("the snapshot has extra bytes after its end record: %w", redoubt.ErrCorrupt)
			}
			for _, h := range s.epochs {
				if h.compacted > h.len() {
					return nil, fmt.Errorf("the snapshot has more compacted segments than segments: %w", redoubt.ErrCorrupt)
				}
			}
			return s, nil
		}
		s.load(typ, cd)
		if err := cd.done(); err != nil {
			return nil, fmt.Errorf("snapshot record %d: %w", r.n, err)
		}
	}
}

type snapshotReader struct {
	r    *bufio.Reader
	crc  uint32
	n    uint64
	segs []byte // of records of segments, used again: nearly all of a snapshot
}

func (r *snapshotReader) preface() error {
	b := make([]byte, len(snapshotMagic)+4)
	if _, err := io.ReadFull(r.r, b); err != nil {
		return cut(err)
	}
	if string(b[:len(snapshotMagic)]) != snapshotMagic {
		return fmt.Errorf("not a catalog snapshot: %w", redoubt.ErrCorrupt)
	}
	if v := binary.BigEndian.Uint32(b[len(snapshotMagic):]); v != snapshotVersion {
		return fmt.Errorf("snapshot format %d: %w", v, redoubt.ErrVersion)
	}
	r.crc = redoubt.Checksum(b)
	return nil
}

func (r *snapshotReader) record() (typ uint8, body []byte, err error) {
	var head [recordHead]byte
	if _, err := io.ReadFull(r.r, head[:]); err != nil {
		return 0, nil, cut(err)
	}
	n := binary.BigEndian.Uint32(head[1:])
	if n > maxRecord {
		return 0, nil, fmt.Errorf("a snapshot record is too large (%d bytes): %w", n, redoubt.ErrCorrupt)
	}
	if typ = head[0]; typ == recSegs || typ == recJoined || typ == recPacks { // nothing of them is kept
		r.segs, err = r.take(r.segs, int(n)+4)
		body = r.segs
	} else {
		body, err = r.take(nil, int(n)+4)
	}
	if err != nil {
		return 0, nil, cut(err)
	}
	r.crc = redoubt.ChecksumUpdate(redoubt.ChecksumUpdate(r.crc, head[:]), body[:n])
	if binary.BigEndian.Uint32(body[n:]) != r.crc {
		return 0, nil, fmt.Errorf("snapshot record %d has a wrong checksum: %w", r.n, redoubt.ErrCorrupt)
	}
	r.n++
	return typ, body[:n], nil
}

// take reads n bytes, into b if they fit.
func (r *snapshotReader) take(b []byte, n int) ([]byte, error) {
	if n <= max(1<<20, cap(b)) {
		b = slices.Grow(b[:0], n)[:n]
		_, err := io.ReadFull(r.r, b)
		return b, err
	}
	// Grown while reading, so that a damaged length does not reserve memory.
	b, err := io.ReadAll(io.LimitReader(r.r, int64(n)))
	if err == nil && len(b) != n {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}

func cut(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the snapshot is truncated: %w", redoubt.ErrCorrupt)
	}
	return err
}

// load adds one record to the state under construction.
func (s *state) load(typ uint8, cd *coder) {
	switch typ {
	case recHeader:
		cd.u64(&s.index)
	case recNode:
		n := read(cd.node)
		s.nodes[n.ID] = n
	case recPlace:
		var p place
		cd.placement(&p.k, &p.m, &p.nodes)
		next := len(s.places.list)
		if int(p.k)+int(p.m) != len(p.nodes) || int(s.places.intern(p.k, p.m, p.nodes)) != next {
			cd.bad("a shard placement record is invalid")
		}
	case recGroup:
		s.loadGroup(cd)
	case recSegs, recJoined:
		s.loadSegments(cd, typ == recJoined)
	case recCompacted:
		s.loadCompacted(cd)
	case recCompaction:
		s.loadCompaction(cd)
	case recPacks:
		s.loadPacks(cd)
	case recClient:
		s.loadClient(cd)
	case recRetain:
		id, r := read(cd.groupID), read(cd.retention)
		if !isFirstRecord(s, s.retain, id) {
			cd.bad("a retention record is invalid or belongs to an unknown group")
		}
		s.retain[id] = &r
	case recJobs:
		s.loadJobs(cd)
	case recStands:
		id, st := read(cd.groupID), read(cd.standing)
		if !isFirstRecord(s, s.stands, id) {
			cd.bad("a protection status record is invalid or belongs to an unknown group")
		}
		s.stands[id] = &st
	case recResized, recDisks:
		id, events := read(cd.groupID), read(cd.diskEvents)
		if !isFirstRecord(s, s.resized, id) || len(events) == 0 {
			cd.bad("a disk record is invalid or belongs to an unknown group")
		}
		s.resized[id] = events
	case recSectors:
		id, sizes := read(cd.groupID), read(cd.sectors)
		if !isFirstRecord(s, s.sectors, id) || len(sizes) == 0 {
			cd.bad("a sector size record is invalid or belongs to an unknown group")
		}
		s.sectors[id] = sizes
	case recGaps:
		id, gaps := read(cd.groupID), read(cd.gaps)
		if !isFirstRecord(s, s.gaps, id) || len(gaps) == 0 {
			cd.bad("a record of periods without recovery points is invalid or belongs to an unknown group")
		}
		s.gaps[id] = gaps
	case recCuts:
		s.loadCuts(cd)
	case recMember:
		s.loadMember(cd)
	case recVerified:
		s.loadVerified(cd)
	case recBinding:
		s.loadBinding(cd)
	case recLives:
		s.loadLives(cd)
	case recForgotten:
		s.loadForgotten(cd)
	case recRevision:
		s.loadRevision(cd)
	case recDocument:
		s.loadDocument(cd)
	case recLockClock:
		s.loadLockClock(cd)
	case recLock:
		s.loadLock(cd)
	case recNamed:
		s.loadNamed(cd)
	case recCluster:
		s.loadIdentity(cd)
	case recMoves:
		cd.moves(&s.moves)
	case recPlan:
		s.loadRecovery(cd)
	default:
		cd.bad(fmt.Sprintf("unknown record type %d", typ))
	}
}

func (s *state) loadGroup(cd *coder) {
	g := read(cd.group)
	if _, twice := s.groups[g.ID]; twice || g.Lineage.Validate() != nil || g.Lineage.Current() != g.Epoch {
		cd.bad("a group record is invalid")
	}
	if cd.err == nil {
		s.groups[g.ID] = &g
		s.byUUID[g.UUID] = g.ID
	}
}

func (s *state) loadSegments(cd *coder, joined bool) {
	var key epochKey
	cd.groupID(&key.group)
	cd.epoch(&key.epoch)
	g, ok := s.groups[key.group]
	if !ok {
		cd.bad("a segment record belongs to an unknown group")
		return
	}
	f, ok := g.Lineage.Find(key.epoch)
	if !ok {
		cd.bad("a segment record belongs to an unknown epoch")
		return
	}
	h, ok := s.epochs[key]
	if !ok {
		h = &history{}
		s.epochs[key] = h
	}
	last := f.At
	if n := h.len(); n > 0 {
		last = h.at(n - 1).last
	}
	if joined && (h.len()-h.base)%chunkLen != 0 {
		cd.bad("a record of merged segments does not start at a multiple of 1024 segments")
		return
	}
	var sum subtotals
	defer func() { s.countAll(h, sum) }()
	c, ordinals := chunk{gen: s.gen}, uint64(0)
	for range cd.readCount(chunkLen, "number of segments") {
		span := uint64(1)
		if joined {
			cd.uvar(&span)
		}
		var r record
		cd.readRecord(&r)
		alone := span == 1 && r.last >= r.first
		wellFormed := alone || joined && r.hollow()
		continues := r.first == last+1 && span > 0 && span <= chunkLen-ordinals
		if !wellFormed || !continues || int(r.place) >= len(s.places.list) {
			cd.bad("a segment record is invalid")
			return
		}
		last = r.last
		sum.add(s, &r, span)
		if joined {
			c.recs, c.starts = append(c.recs, r), append(c.starts, uint16(ordinals))
		} else {
			h.add(r, s.gen)
		}
		ordinals += span
	}
	switch {
	case !joined || cd.err != nil:
	case ordinals != chunkLen:
		cd.bad("the catalog snapshot has a block of merged segments that was not made from exactly 1024 segments")
	default:
		h.chunks = append(h.chunks, c)
	}
}

func (s *state) loadClient(cd *coder) {
	var id ClientID
	c := &client{answers: map[uint64][]byte{}}
	cd.client(&id, c)
	if _, twice := s.clients[id]; twice || len(s.clients) >= maxClients {
		cd.bad("the catalog snapshot lists a client twice, or lists too many clients")
	}
	s.clients[id] = c
}

// isFirstRecord reports whether id is a group of s that has no entry in m yet.
func isFirstRecord[V any](s *state, m map[redoubt.GroupID]V, id redoubt.GroupID) bool {
	_, twice := m[id]
	return !twice && s.groups[id] != nil
}
