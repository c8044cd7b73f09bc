package digest

import (
	"cmp"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// maxLogged bounds a WriteLog to 8 MiB.
const maxLogged = 256 << 10

// WriteLog is a compare.Writes that keeps the extents of recent writes in memory. Unlike a cursor
// it never holds the journal back, so a comparison cannot fill the journal or stall a client.
type WriteLog struct {
	t       *Tracker // its mu guards what follows
	journal *journal.Journal

	after  redoubt.LSN // writes has every record after this one
	last   redoubt.LSN
	writes []loggedWrite
}

type loggedWrite struct {
	lsn    redoubt.LSN
	disk   redoubt.DiskID
	extent redoubt.Extent
}

// Watch begins to log the records of the tracker's journal. The caller must call Close.
func (t *Tracker) Watch(j *journal.Journal) *WriteLog {
	l := &WriteLog{t: t, journal: j}
	t.mu.Lock()
	t.logs = append(t.logs, l)
	t.mu.Unlock()
	head := j.Head().LSN // later records reach add
	t.mu.Lock()
	defer t.mu.Unlock()
	l.dropUpTo(head)
	return l
}

// Close ends the logging.
func (l *WriteLog) Close() {
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	l.t.logs = slices.DeleteFunc(l.t.logs, func(other *WriteLog) bool { return other == l })
}

// affectsComparison includes copy records without data, because they change the other side.
func affectsComparison(k redoubt.Kind) bool {
	return k == redoubt.KindWrite || k == redoubt.KindCopy || k.Zeroes()
}

func (l *WriteLog) add(w *redoubt.Write) {
	if w.LSN <= l.after {
		return
	}
	if l.last = w.LSN; affectsComparison(w.Kind) {
		l.writes = append(l.writes, loggedWrite{w.LSN, w.Disk, w.Extent})
	}
	if len(l.writes) > maxLogged {
		l.dropUpTo(l.writes[maxLogged/2].lsn)
	}
}

// tail returns the logged writes after lsn. Elements are never changed, so the result may be used
// without the lock.
func (l *WriteLog) tail(lsn redoubt.LSN) []loggedWrite {
	i, _ := slices.BinarySearchFunc(l.writes, lsn+1, func(w loggedWrite, lsn redoubt.LSN) int { return cmp.Compare(w.lsn, lsn) })
	return l.writes[i:]
}

func (l *WriteLog) dropUpTo(lsn redoubt.LSN) { l.after, l.writes = lsn, l.tail(lsn) }

// Hold implements compare.Writes. It copies older records from the journal before that trims them.
func (l *WriteLog) Hold(lsn redoubt.LSN) error {
	l.t.mu.Lock()
	after := l.after
	if lsn >= after {
		l.dropUpTo(lsn)
	}
	l.t.mu.Unlock()
	if lsn >= after || after-lsn > maxLogged/2 { // Since reads so many from the journal
		return nil
	}
	var older []loggedWrite
	_, err := l.journal.Extents(lsn, func(w redoubt.Write) {
		if w.LSN <= after && affectsComparison(w.Kind) {
			older = append(older, loggedWrite{w.LSN, w.Disk, w.Extent})
		}
	})
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	if err == nil && l.after == after {
		l.after, l.last, l.writes = lsn, max(l.last, after), append(older, l.writes...)
	}
	return err
}

// Since implements compare.Writes.
func (l *WriteLog) Since(lsn redoubt.LSN, fn func(redoubt.DiskID, redoubt.Extent)) (redoubt.LSN, error) {
	l.t.mu.Lock()
	logged, writes, last := lsn >= l.after, l.tail(lsn), max(lsn, l.last)
	l.t.mu.Unlock()
	if !logged {
		return l.journal.Extents(lsn, func(w redoubt.Write) {
			if affectsComparison(w.Kind) {
				fn(w.Disk, w.Extent)
			}
		})
	}
	for _, w := range writes {
		fn(w.disk, w.extent)
	}
	return last, nil
}

// Newest implements compare.Writes.
func (l *WriteLog) Newest() redoubt.Position { return l.journal.Head() }
