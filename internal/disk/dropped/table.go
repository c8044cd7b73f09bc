package dropped

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

const (
	// stepBytes and stepRecords bound what is read from the journal while the lock is held.
	stepBytes   = 16 << 20
	stepRecords = 4096
	// maxChangedPages bounds the memory for unsaved pages to about 16 MiB.
	maxChangedPages = 32 << 10
)

// Table holds the checksums for one journal. Its methods may be called concurrently.
type Table struct {
	log    *slog.Logger
	attach sync.Once

	journal *journal.Journal

	mu     sync.Mutex
	store  store
	failed bool // until the gap ends
	closed bool
}

// NewTable returns a table that keeps its files in dir. Set its BeforeTrim method in the journal's
// options, and call Attach before anything is appended.
func NewTable(dir string, log *slog.Logger) *Table {
	return &Table{log: log, store: store{dir: dir}}
}

func gapOf(j *journal.Journal) gapID {
	if gap, ok := j.Gap(); ok {
		return gapID{j.ID(), gap.From, gap.Since}
	}
	return gapID{}
}

// Attach loads the saved table if it continues the journal. Otherwise the table is rebuilt from
// the records that are left.
func (t *Table) Attach(j *journal.Journal) {
	t.attach.Do(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.journal = j
		s, gap, trimmed := &t.store, gapOf(j), j.Tail()-1
		err := s.load()
		if continues := s.Gap == gap && s.UpTo >= trimmed && s.UpTo <= j.Head().LSN; err != nil || !continues || gap == (gapID{}) {
			t.check(s.reset(gap, max(gap.From, trimmed), trimmed <= gap.From))
		}
		if s.Complete = s.Complete && !t.lacksInclusion(); !s.Complete && gap != (gapID{}) {
			t.log.Warn("checksums of dropped writes are missing; the catch-up will copy those writes unchecked", "dir", s.dir, "err", err)
		}
	})
}

// Close releases the files. The journal must be closed first.
func (t *Table) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.store.close()
	t.closed = true
}

// check gives the table up if err is not nil.
func (t *Table) check(err error) {
	if t.failed = err != nil; !t.failed || errors.Is(err, redoubt.ErrClosed) || t.journal.Err() != nil {
		return // the files remain valid for the next start
	}
	err = errors.Join(err, t.store.reset(t.store.Gap, 0, false))
	t.log.Warn("cannot keep the checksums of the dropped writes; the catch-up will copy those writes unchecked", "err", err)
}

// use calls fn with the lock held if the journal has a gap and the table works. It reports whether
// fn was called and succeeded.
func (t *Table) use(fn func(*store) error) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	gap := gapOf(t.journal)
	if gap != t.store.Gap {
		// Records after From were trimmed only if they were acknowledged just before the gap opened.
		t.check(t.store.reset(gap, max(gap.From, t.journal.Tail()-1), true))
	}
	if gap == (gapID{}) || t.failed {
		return false
	}
	t.check(fn(&t.store))
	return !t.failed
}

// Sweep deletes the table of a gap that has ended.
func (t *Table) Sweep() { t.use(func(*store) error { return nil }) }

// Complete reports whether the journal has a gap, and the table has missed none of its records.
func (t *Table) Complete() (complete bool) {
	t.use(func(s *store) error {
		complete = s.Complete
		return nil
	})
	return complete
}

// BeforeTrim saves the checksums of the records up to upTo. See journal.Options.
func (t *Table) BeforeTrim(j *journal.Journal, upTo redoubt.LSN) {
	t.Attach(j)
	t.advance(upTo)
	t.use(func(s *store) error {
		if s.saved >= upTo {
			return nil
		}
		return t.save()
	})
}

func (t *Table) save() error {
	if err := t.journal.Sync(context.Background(), t.store.UpTo); err != nil {
		return err
	}
	return t.store.save()
}

// advance applies the records up to upTo.
func (t *Table) advance(upTo redoubt.LSN) {
	more := true
	step := func(s *store) error {
		before := s.UpTo
		err := t.step(upTo)
		if more = s.UpTo > before; err == nil && s.changedPages() > maxChangedPages {
			err = t.save()
		}
		return err
	}
	for more {
		if !t.use(step) {
			return
		}
	}
}

var errStepEnds = errors.New("enough records for one step")

// step applies some of the records up to upTo.
func (t *Table) step(upTo redoubt.LSN) error {
	s, bytes := &t.store, 0
	if upTo = min(upTo, s.UpTo+stepRecords); upTo <= s.UpTo {
		return nil
	}
	err := t.journal.Visit(s.UpTo+1, func(w *redoubt.Write) error {
		if w.LSN > upTo || w.LSN > s.UpTo && bytes >= stepBytes {
			return errStepEnds
		}
		s.UpTo, bytes = w.LSN, bytes+len(w.Data)
		return t.apply(w)
	})
	if errors.Is(err, errStepEnds) {
		return nil
	}
	return err
}

func (t *Table) apply(w *redoubt.Write) error {
	if w.Kind != redoubt.KindWrite && w.Kind != redoubt.KindCopy && !w.Kind.Zeroes() {
		return nil
	}
	if (w.Extent.Off|w.Extent.Len)%redoubt.SectorSize != 0 {
		return fmt.Errorf("the record with LSN %d does not cover whole sectors: %w", w.LSN, redoubt.ErrInvalid)
	}
	return t.store.disk(w.Disk).apply(w)
}
