package events

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

const (
	// The pages and the head share a kind, so that one call returns a consistent set.
	logKind  = catalog.LogPrefix + "events"
	headName = "head"

	// maxOpenPages is how many small pages may follow the last full one before they are merged.
	maxOpenPages = 16
	// trimPages is the fewest pages that are deleted at once, so that trim events stay rare.
	trimPages = 8
	// MaxBatch is the most events for one call of Append. It keeps the command within Raft's limit.
	MaxBatch = 128

	actionTrim = "trim"
)

// bound says how much the log keeps. Pages are deleted only while the rest reaches either figure.
type bound struct {
	events uint64
	bytes  int
}

var siteBound = bound{events: 1_000_000, bytes: 96 << 20}

// An Anchor names an event by its number and hash, and so vouches for all events up to it.
// The zero value stands for the start of the log.
type Anchor struct {
	Seq  uint64 `json:"seq"`
	Hash Hash   `json:"hash"`
}

// String returns SEQ:HASH.
func (a Anchor) String() string { return fmt.Sprintf("%d:%s", a.Seq, a.Hash) }

// ParseAnchor is the inverse of Anchor.String.
func ParseAnchor(s string) (a Anchor, err error) {
	seq, hash, _ := strings.Cut(strings.TrimSpace(s), ":")
	if a.Seq, err = strconv.ParseUint(seq, 10, 63); err != nil || a.Hash.UnmarshalText([]byte(hash)) != nil {
		return Anchor{}, &redoubt.Error{Op: "read anchor", Object: redoubt.Clip(s, 100), Err: fmt.Errorf("it is not of the form SEQ:HASH: %w", redoubt.ErrInvalid),
			Hint: "give an event's number, a colon and the 64 digits of its hash, as redoubt events verify prints them"}
	}
	return a, nil
}

// headTable is not registered with package document, because it shares its kind with the pages.
var headTable = document.Table[storedHead]{Kind: logKind}

type storedHead struct {
	Format int `json:"format"`
	Anchor
}

func decodeHead(d catalog.Document) Anchor {
	if h, _ := headTable.Decode(d); h != nil { // Verify reports a head that cannot be read.
		return h.Anchor
	}
	return Anchor{}
}

// Head returns the newest event of this node's copy of the log. It is cheap.
func Head(c *catalog.Catalog) Anchor { return decodeHead(c.Document(logKind, headName)) }

// stored is the log at one moment.
type stored struct {
	head  catalog.Document
	pages []catalog.Document // the oldest first
}

func load(c *catalog.Catalog) stored {
	s := stored{head: catalog.Document{Kind: logKind, Name: headName}, pages: c.Documents(logKind)}
	if i := slices.IndexFunc(s.pages, func(d catalog.Document) bool { return d.Name == headName }); i >= 0 {
		s.head = s.pages[i]
		s.pages = slices.Delete(s.pages, i, i+1)
	}
	return s
}

// end returns the event that the next one follows. If pages were removed, that is still the head, so
// the gap stays visible. If the head was damaged, recording continues after the last page.
func (s stored) end() Anchor {
	end := decodeHead(s.head)
	if n := len(s.pages); n > 0 {
		if p, err := parsePage(s.pages[n-1].Body); err == nil && p.last() > end.Seq {
			return Anchor{p.last(), p.hash}
		}
	}
	return end
}

// Append returns the documents that add at most MaxBatch events to the log. Commit them with
// Node.Amend, together with any others. It sets the Seq, Prev and Hash of the events in list.
func Append(c *catalog.Catalog, list []Event) ([]catalog.Document, error) {
	return load(c).append(list, siteBound)
}

func (s stored) append(list []Event, keep bound) ([]catalog.Document, error) {
	if len(list) == 0 {
		return nil, nil
	}
	end := s.end()
	link := func(e Event) Event {
		e = e.clean()
		e.Seq, e.Prev = end.Seq+1, end.Hash
		e.Hash = e.sum()
		end = Anchor{e.Seq, e.Hash}
		return e
	}
	var c codec
	tail, merged := s.mergeable(&c, end, len(list))
	for i := range list {
		list[i] = link(list[i])
		tail = append(tail, list[i])
	}
	trimmed, first := s.excess(keep, end.Seq)
	if len(trimmed) > 0 {
		tail = append(tail, link(Event{Time: list[len(list)-1].Time, Kind: KindLog, Action: actionTrim, Object: Site, Outcome: OK,
			New: strconv.FormatUint(first, 10), Text: fmt.Sprintf("the log is full, so the events before number %d were deleted", first)}))
	}

	docs := slices.Concat(trimmed, merged)
	for i := range docs {
		docs[i].Body = nil
	}
	for len(tail) > 0 {
		name := pageName(tail[0].Seq)
		i := slices.IndexFunc(docs, func(d catalog.Document) bool { return d.Name == name })
		if i < 0 {
			i, docs = len(docs), append(docs, catalog.Document{Kind: logKind, Name: name})
		}
		var err error
		if docs[i].Body, tail, err = c.encode(tail); err != nil {
			return nil, err
		}
	}
	head := s.head
	var err error
	head.Body, err = headTable.Encode(&storedHead{1, end})
	return append(docs, head), err
}

// mergeable returns the small pages at the end and their events, if it is time to merge them. It
// stops at a page that is damaged or does not fit the chain: merging would hide that.
func (s stored) mergeable(c *codec, end Anchor, adding int) (list []Event, docs []catalog.Document) {
	var open []page
	count, size := adding, 0
	for _, d := range slices.Backward(s.pages) {
		p, err := parsePage(d.Body)
		if err != nil || p.full || end != (Anchor{p.last(), p.hash}) || len(open) == maxOpenPages {
			break
		}
		open, end = append(open, p), Anchor{p.first - 1, p.prev}
		count, size = count+p.count, size+len(p.records)
	}
	if len(open) < maxOpenPages && count < pageEvents && size < pageBytes {
		return nil, nil
	}
	for i := range open {
		events, err := c.open(&open[i])
		if err != nil {
			break
		}
		list, docs = append(events, list...), s.pages[len(s.pages)-1-i:]
	}
	return list, docs
}

// excess returns the oldest pages that the log no longer needs, and the first event after them.
func (s stored) excess(keep bound, last uint64) (docs []catalog.Document, first uint64) {
	size := s.size()
	for i := 1; i < len(s.pages)-maxOpenPages; i++ {
		size -= len(s.pages[i-1].Body)
		p, err := parsePage(s.pages[i].Body)
		if err != nil {
			continue
		}
		if last-p.first+1 < keep.events && size < keep.bytes {
			break
		}
		docs, first = s.pages[:i], p.first
	}
	if len(docs) < trimPages {
		return nil, 0
	}
	return docs, first
}

func (s stored) size() (bytes int) {
	for _, d := range s.pages {
		bytes += len(d.Body)
	}
	return bytes
}
