package catalog

import (
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Lives says which life of a group's source is the right one: a life is one
// start of its journal, with a random name. A host that was copied, or put back
// to an earlier state of itself, has the certificate, the identity and the
// journal of the right one, but not its life.
type Lives struct {
	Life  string        `json:"life"`  // whose stream is taken; "": that of the next hello
	Epoch redoubt.Epoch `json:"epoch"` // in which it was taken first
	Addr  string        `json:"addr"`  // from where it spoke then
	// Lost is the life of which Binding.Lost speaks; "": that is said of whoever speaks.
	Lost string `json:"lost,omitempty"`
	// Others spoke beside it, and nothing of them is taken. The last one heard of comes last.
	Others []OtherLife `json:"others,omitempty"`
}

// OtherLife is a second host that speaks as the group's source.
type OtherLife struct {
	Life  string `json:"life"`
	Addr  string `json:"addr"`
	Since int64  `json:"since"` // Unix nanoseconds
	Seen  int64  `json:"seen"`  // the last time, to within a minute or so
}

// MaxOthers is how many other lives of a group's source are remembered.
const MaxOthers = 16

// Lives returns what is known of the lives of a group's source.
func (c *Catalog) Lives(id redoubt.GroupID) Lives {
	c.mu.RLock()
	defer c.mu.RUnlock()
	l := c.s.lives[id]
	l.Others = l.without(l.Life) // an earlier version may have noted the right one among them
	return l
}

func (l *Lives) without(life string) []OtherLife {
	return slices.DeleteFunc(slices.Clone(l.Others), func(o OtherLife) bool { return o.Life == life })
}

// Other returns the other host that was heard of last with one of these lives.
func (l *Lives) Other(life ...string) (OtherLife, bool) {
	for _, o := range slices.Backward(l.Others) {
		if slices.Contains(life, o.Life) {
			return o, true
		}
	}
	return OtherLife{}, false
}

// Note returns l with o as the last of Others.
func (l Lives) Note(o OtherLife) Lives {
	l.Others = append(l.without(o.Life), o)
	l.Others = l.Others[max(0, len(l.Others)-MaxOthers):]
	return l
}

func (cd *coder) lives(l *Lives) {
	cd.str(&l.Life, maxName, "life")
	cd.epoch(&l.Epoch)
	cd.str(&l.Addr, maxAddr, "address")
	cd.str(&l.Lost, maxName, "life")
	list(cd, &l.Others, MaxOthers, "number of other daemon instances that claim to be the same host", func(o *OtherLife) {
		cd.str(&o.Life, maxName, "life")
		cd.str(&o.Addr, maxAddr, "address")
		cd.i64(&o.Since)
		cd.i64(&o.Seen)
	})
}

func (w *snapshotWriter) lives(s *state) {
	for _, id := range slices.Sorted(maps.Keys(s.lives)) {
		l := s.lives[id]
		w.ofGroup(recLives, id, func(cd *coder) { cd.lives(&l) })
	}
}

func (s *state) loadLives(cd *coder) {
	id := read(cd.groupID)
	if !isFirstRecord(s, s.lives, id) {
		cd.bad("the record of the daemon instance that may write to a group is a duplicate, or its group is unknown")
	}
	s.lives[id] = read(cd.lives)
}
