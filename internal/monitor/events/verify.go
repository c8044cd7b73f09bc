package events

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// actionAccept is the event by which an operator accepts problems. New lists them, one in each line.
const actionAccept = "accept"

// Acceptance returns the event that turns these problems into notes of later verifications.
func Acceptance(person, reason string, problems []string) Event {
	return Event{Time: time.Now(), Person: person, Kind: KindLog, Action: actionAccept, Object: Site, Outcome: OK, New: strings.Join(problems, "\n"), Text: reason}
}

// A Report is the result of a verification.
type Report struct {
	First    uint64
	Last     Anchor
	Problems []string // empty if the events are intact
	Notes    []string
}

const maxProblems = 50

// A verifier checks events in order.
type verifier struct {
	Report
	anchors  []Anchor // not yet reached
	keptFrom uint64   // the first event that the newest trim kept
	accepted []string
}

func newVerifier(anchors []Anchor) *verifier {
	return &verifier{anchors: slices.Clone(anchors), keptFrom: 1}
}

func (v *verifier) problem(format string, args ...any) {
	if len(v.Problems) < maxProblems {
		v.Problems = append(v.Problems, fmt.Sprintf(format, args...))
	}
}

// reach compares the anchors that name an event with its hash.
func (v *verifier) reach(at Anchor) {
	v.anchors = slices.DeleteFunc(v.anchors, func(a Anchor) bool {
		if a.Seq == at.Seq && a.Hash != at.Hash {
			v.problem("event %d does not match the anchor %s, so it or an earlier event was replaced", a.Seq, a)
		}
		return a.Seq == at.Seq
	})
}

// add checks that e follows the event before it. The caller has checked e's own hash.
func (v *verifier) add(e *Event) {
	switch {
	case v.First == 0:
		v.First = e.Seq
		v.reach(Anchor{e.Seq - 1, e.Prev})
	case e.Seq > v.Last.Seq+1:
		v.problem("events %d to %d are missing", v.Last.Seq+1, e.Seq-1)
	case e.Seq <= v.Last.Seq:
		v.problem("event %d is out of order: it follows event %d", e.Seq, v.Last.Seq)
	case e.Prev != v.Last.Hash:
		v.problem("event %d does not carry the hash of event %d", e.Seq, v.Last.Seq)
	}
	v.Last = Anchor{e.Seq, e.Hash}
	v.reach(v.Last)
	switch {
	case e.Kind != KindLog:
	case e.Action == actionTrim:
		v.keptFrom, _ = strconv.ParseUint(e.New, 10, 64) // An invalid number permits no trimming.
	case e.Action == actionAccept:
		v.accepted = append(v.accepted, strings.Split(e.New, "\n")...)
		v.Notes = append(v.Notes, fmt.Sprintf("in event %d, %s accepted a break in the log (%s): %s", e.Seq, e.Person, e.Text, strings.ReplaceAll(e.New, "\n", "; ")))
	}
}

// finish checks both ends. mayBeTrimmed says whether the oldest events can have been deleted by Redoubt.
func (v *verifier) finish(mayBeTrimmed bool) Report {
	if v.First > 1 && (v.First > v.keptFrom || !mayBeTrimmed) {
		v.problem("the events before number %d are missing", v.First)
	}
	for _, a := range v.anchors {
		switch {
		case a.Seq == 0:
		case a.Seq < v.First:
			v.Notes = append(v.Notes, fmt.Sprintf("the anchor of event %d cannot be checked, because it is older than the oldest event", a.Seq))
		default:
			v.problem("event %d is missing, although the anchor %s shows that it existed", a.Seq, a)
		}
	}
	v.Problems = slices.DeleteFunc(v.Problems, func(p string) bool { return slices.Contains(v.accepted, p) })
	return v.Report
}

// Verify checks every event of this node's copy of the log, and that the log contains the anchors.
func Verify(c *catalog.Catalog, anchors []Anchor) Report { return load(c).verify(anchors, siteBound) }

func (s stored) verify(anchors []Anchor, keep bound) Report {
	head := decodeHead(s.head)
	v := newVerifier(append(slices.Clone(anchors), head))
	var c codec
	for _, d := range s.pages {
		p, err := parsePage(d.Body)
		var list []Event
		if err == nil {
			list, err = c.open(&p)
		}
		if err != nil {
			v.problem("%s", unreadable(d, err))
			continue
		}
		if oldest, newest, keys := summarise(list); oldest != p.oldest || newest != p.newest || !bytes.Equal(keys, p.keys) {
			v.problem("the search index of events %d to %d was changed", p.first, p.last())
		}
		for i := range list {
			v.add(&list[i])
		}
	}
	if head.Seq < v.Last.Seq {
		v.problem("the record of the newest event is missing or out of date")
	}
	// Merging small pages frees a little space after a trim, hence the margin.
	return v.finish(v.Last.Seq-v.First+1 >= keep.events || s.size() >= keep.bytes-4*pageBytes)
}
