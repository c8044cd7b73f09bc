package events

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
)

// witnessPause limits how often a busy log makes a node write its anchor.
const witnessPause = time.Second

// A Witness keeps a node's anchor: the newest event that the node has seen, in a file outside the
// catalog. It moves the anchor only along a log that contains it, so a shortened or rewritten log
// contradicts the anchor until an operator accepts the break.
type Witness struct {
	Cluster  Cluster
	FS       vfs.FS
	Path     string
	Recorder *Recorder // is told when the log contradicts the anchor

	mu       waitlock.Mutex
	reported bool
}

// anchor reads the file. A new node has none.
func (w *Witness) anchor() (a Anchor, err error) {
	if err = readFile(w.FS, w.Path, &a); errors.Is(err, fs.ErrNotExist) {
		return Anchor{}, nil
	}
	return a, err
}

// Run moves the anchor until ctx is done.
func (w *Witness) Run(ctx context.Context) {
	// Until the barrier, the catalog may still be replaying events that this node has already seen.
	for w.Cluster.Barrier(ctx) != nil {
		if uptime.Sleep(ctx, witnessPause) != nil {
			return
		}
	}
	for {
		seen := Head(w.Cluster.Catalog())
		w.advance()
		if uptime.Sleep(ctx, witnessPause) != nil || Wait(ctx, w.Cluster.Catalog(), seen.Seq) != nil {
			return
		}
	}
}

func (w *Witness) advance() {
	w.mu.Lock()
	defer w.mu.Unlock()
	log := load(w.Cluster.Catalog())
	a, err := w.anchor()
	switch {
	case err == nil && log.contains(a):
		if end := log.end(); end != a {
			_ = writeFile(w.FS, w.Path, end) // The older anchor stays valid, and the next event tries again.
		}
	case !w.reported && !redoubt.IsExhausted(err):
		w.reported = true
		w.Recorder.Record(Event{Kind: KindLog, Action: "mismatch", Object: Site, Outcome: Failed, Old: a.String(),
			Text: "the log lacks an event that this node has seen, or the node's anchor is unreadable", Hint: "run redoubt events verify"})
	}
}

// contains reports whether the log has the anchor's event, or was trimmed past it.
func (s stored) contains(a Anchor) bool {
	if a.Seq == 0 {
		return true
	}
	r := s.read(Query{After: a.Seq - 1, Before: a.Seq + 1})
	if len(r.Events) == 0 {
		return a.Seq < r.First
	}
	return r.Events[0].Hash == a.Hash
}

// Verify checks this node's copy of the log against its anchor and the given ones. The caller
// brings the catalog up to date.
func (w *Witness) Verify(anchors []Anchor) Report {
	w.mu.Lock()
	a, err := w.anchor()
	w.mu.Unlock()
	r := Verify(w.Cluster.Catalog(), append([]Anchor{a}, anchors...))
	if err != nil {
		r.Problems = append(r.Problems, fmt.Sprintf("cannot read the anchor in %s: %v", w.Path, err))
	} else if a.Seq == 0 && r.Last.Seq > 0 {
		r.Notes = append(r.Notes, "the node has no anchor of its own yet")
	}
	return r
}

// Reset moves the anchor to the end of the log, whatever it was.
func (w *Witness) Reset() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reported = false
	return writeFile(w.FS, w.Path, load(w.Cluster.Catalog()).end())
}
