package journal

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// slack is how far the clock may step back without the times of writes doing the
// same: so far clocks are corrected all the time.
const slack = time.Second

// setback is a write before which the clock was set back.
type setback struct {
	lsn  redoubt.LSN
	time int64
}

// maxSetbacks bounds those that are remembered; the newest stay.
const maxSetbacks = 1024

// stamp returns the time of the next write. It is that of the clock: one that was
// ahead for a moment stamps the writes of that moment, and none after them. It is
// called with appendMu held.
func (j *Journal) stamp() int64 {
	now := j.now().UnixNano()
	if last := j.wr.time; now < last && last-now < int64(slack) {
		return last
	}
	return now
}

// noteTime remembers the write if the one before it is of a later time. It is
// called with appendMu held.
func (j *Journal) noteTime(before int64, lsn redoubt.LSN, at int64) {
	if before-at < int64(slack) {
		return
	}
	// What is behind an earlier time is of no interest: so times rise along the list.
	list := j.knownSetbacks()
	n := len(list)
	for n > 0 && list[n-1].time >= at {
		n--
	}
	list = append(slices.Clone(list[max(0, n+1-maxSetbacks):n]), setback{lsn, at})
	j.setbacks.Store(&list)
}

// TimeOf returns the time of a write, which its record says, as it is known today:
// where the clock was set back later on, it was ahead before, and no write is of a
// later time than one that follows it.
func (j *Journal) TimeOf(lsn redoubt.LSN, recorded int64) int64 {
	list := j.knownSetbacks()
	i := sort.Search(len(list), func(i int) bool { return list[i].lsn > lsn })
	if i == len(list) {
		return recorded
	}
	return min(recorded, list[i].time)
}

// ClockWasSetBack reports whether the journal knows of a write before which the clock was set
// back. If not, TimeOf has never changed the time of a record that Record returns.
func (j *Journal) ClockWasSetBack() bool { return len(j.knownSetbacks()) > 0 }

func (j *Journal) knownSetbacks() []setback {
	if p := j.setbacks.Load(); p != nil {
		return *p
	}
	return nil
}

// findSetbacks finds them again at a start. Nobody else has the journal yet.
func (j *Journal) findSetbacks() {
	before := int64(0)
	if t := j.facts.Trimmed; t != nil {
		before = t.Time
	}
	for _, s := range j.chain {
		if s.w.records == 0 {
			continue
		}
		j.noteTime(before, s.w.first, s.w.firstTime)
		for _, m := range s.w.marks {
			if m.Time < 0 {
				j.noteTime(math.MaxInt64, m.LSN, -m.Time)
			}
		}
		before = s.w.lastTime
	}
}
