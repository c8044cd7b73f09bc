package segment

import (
	"cmp"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A file mixes shards that live for minutes, days and months, so copying what is left of it would
// write most shards several times. Instead, its dead records become holes:
//
//  1. The file header notes where the records end. A scan then takes holes for neither damage nor a torn write.
//  2. The footer is cut off, so that a crash cannot mix it with the next.
//  3. A footer that lists only the other records is written.
//  4. The holes are punched.
//
// Each step is synced. The scrub repeats step 4, in case it was interrupted or a copy has filled the holes.

// A file with less than FileSize/sparseAt of live records is copied instead, which bounds the number of files.
const sparseAt = 8

// holes returns the bytes before the footer that belong to no record. A tombstone takes one sector.
func (t *listing) holes() int64 { return max(t.off-sector-t.bytes-int64(t.tombs)*sector, 0) }

// freed returns the space that the holes of a file have freed.
func (l *Log) freed(t *listing) int64 {
	if l.wholeExtents {
		return 0
	}
	return t.holes()
}

// canPunch reports whether holes free space on the file system.
func (l *Log) canPunch(f *logFile) bool { return !l.noHoles.Load() && l.tryHole(f) == nil }

// tryHole punches a hole beyond the end of a file, and notes if the file system has none.
func (l *Log) tryHole(f vfs.File) error {
	size, err := f.Size()
	if err == nil {
		err = f.PunchHole(size+1<<20, sector)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		l.noHoles.Store(true)
	}
	return err
}

// punch frees the dead records of a sealed file. It reports false if the footer is old or damaged.
func (l *Log) punch(f *logFile) (done bool, _ error) {
	l.mending.Lock()
	defer l.mending.Unlock()
	if err := f.Hold(); err != nil {
		return false, err
	}
	defer f.Release()
	l.mu.RLock()
	old, size := f.list, f.bytes
	l.mu.RUnlock()
	hs, version, end, ok, _ := readFooter(f, f.number, size)
	if !ok || version != footerVersion || old.mem != nil || len(hs) != int(old.records) {
		return false, nil
	}
	if err := l.usable(); err != nil {
		return false, err
	}
	if err := writeFileHeader(f, end); err != nil {
		return false, l.failUnlessFull(err)
	}

	var live []*header
	listed := encodeFooter(f.number, end, hs).sorted
	l.mu.Lock()
	for i, h := range listed {
		if !old.isDead(i) {
			live = append(live, h)
		}
	}
	meanwhile, _ := inMemory(f, live, end)
	l.relist(f, meanwhile)
	f.recent = nil
	l.mu.Unlock()

	if err := errors.Join(f.Truncate(end), f.Sync()); err != nil {
		return false, l.failUnlessFull(err)
	}
	foot, err := sealFile(f, f.number, end, live)
	if err != nil {
		return false, l.failUnlessFull(err) // The list in memory stays.
	}
	l.mu.Lock()
	l.relist(f, newListing(f, &foot.geometry, &foot.summary))
	l.resize(f, end+foot.length()+trailerLen)
	l.mu.Unlock()
	return true, l.punchBetween(f, live, end)
}

// punchBetween frees all but the listed records before the offset end.
func (l *Log) punchBetween(f *logFile, listed []*header, end int64) (err error) {
	slices.SortFunc(listed, func(a, b *header) int { return cmp.Compare(a.Offset, b.Offset) })
	from := int64(sector)
	for _, h := range append(listed, &header{Offset: end}) {
		if h.Offset > from {
			err = errors.Join(err, f.PunchHole(from, h.Offset-from))
		}
		from = h.Offset + h.total()
	}
	return errors.Join(err, l.failUnlessFull(f.Sync()))
}

func (l *Log) failUnlessFull(err error) error {
	if err != nil && !vfs.IsNoSpace(err) {
		l.fail(err)
	}
	return err
}
