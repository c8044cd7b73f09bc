package catalog

import (
	"bytes"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// What a record of type recNamed holds.
const (
	namedMarks = 1 // bookmarks of one group, in order
	namedSet   = 2
	namedCheck = 3
)

const (
	markApp = 1
	markSet = 2
)

func (cd *coder) bookmarks(bs *[]timeline.Bookmark) {
	list(cd, bs, marksChunk, "number of bookmarks", cd.bookmark)
}

func (cd *coder) bookmark(b *timeline.Bookmark) {
	cd.pos(&b.Position)
	cd.i64(&b.Time)
	cd.str(&b.Name, maxName, "bookmark")
	var flags uint8
	if b.App {
		flags |= markApp
	}
	if !b.Set.IsZero() {
		flags |= markSet
	}
	cd.u8(&flags)
	if flags&^(markApp|markSet) != 0 {
		cd.bad("a bookmark has unknown flags")
	}
	if cd.reading {
		b.App = flags&markApp != 0
	}
	if flags&markSet != 0 {
		cd.array(b.Set[:])
		if b.Set.IsZero() {
			cd.bad("a multi-group bookmark has an invalid ID")
		}
	}
}

func (cd *coder) set(s *Set) {
	cd.array(s.ID[:])
	cd.str(&s.Name, maxName, "bookmark")
	cd.i64(&s.Time)
	cd.i64(&s.Barrier)
	list(cd, &s.Members, MaxMembers, "number of groups", func(m *SetMember) {
		cd.groupID(&m.Group)
		cd.pos(&m.Position)
	})
}

// named writes what is said about points.
func (w *snapshotWriter) named(s *state) {
	for _, id := range slices.Sorted(maps.Keys(s.marks)) {
		for part := range slices.Chunk(s.marks[id], marksChunk) {
			w.record(recNamed, func(cd *coder) { cd.put(namedMarks); cd.groupID(&id); cd.bookmarks(&part) })
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(s.sets), func(a, b redoubt.SetID) int { return bytes.Compare(a[:], b[:]) }) {
		w.record(recNamed, func(cd *coder) { cd.put(namedSet); cd.set(s.sets[id]) })
	}
	for _, id := range slices.Sorted(maps.Keys(s.checks)) {
		for i := range s.checks[id] {
			w.record(recNamed, func(cd *coder) { cd.put(namedCheck); cd.groupID(&id); cd.check(&s.checks[id][i]) })
		}
	}
}

func (s *state) loadNamed(cd *coder) {
	switch read(cd.u8) {
	case namedMarks:
		s.loadMarks(cd)
	case namedCheck:
		s.loadCheck(cd)
	case namedSet:
		set := read(cd.set)
		if _, twice := s.sets[set.ID]; twice || len(s.sets) >= MaxSets || (CommitSet{set}).check() != nil {
			cd.bad("a multi-group bookmark is invalid")
		}
		s.sets[set.ID] = &set
	default:
		cd.bad("a record of bookmarks or recovery checks (type 88) has an unknown subtype")
	}
}

func (s *state) loadMarks(cd *coder) {
	id := read(cd.groupID)
	bs := s.marks[id]
	for _, b := range read(cd.bookmarks) {
		ordered := len(bs) == 0 || bs[len(bs)-1].Position.Compare(b.Position) < 0
		if len(bs) >= MaxBookmarks || !ordered || redoubt.ValidName("bookmark", b.Name) != nil {
			cd.bad("the bookmarks are invalid or out of order")
			return
		}
		bs = append(bs, b)
	}
	if s.groups[id] == nil {
		cd.bad("a bookmark record belongs to an unknown group")
	}
	s.marks[id] = bs
}
