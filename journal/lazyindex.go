package journal

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	badger "github.com/dgraph-io/badger/v4"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	// indexAfter is how many batches the segment table in Badger may lack. Opening the
	// journal reads one page for each of them.
	indexAfter = 1024
	// closeAfter is the number of saves without a change to Badger after which it is closed.
	closeAfter = 10
	// progressFile holds the last checkpoint without its segment table. The name includes the
	// format version.
	progressFile = "progress1"
)

// lazyIndex keeps Badger open only while the journal is busy. An open database has 13 goroutines
// and wakes up 40 times a second, which is too much for a thousand groups that write little.
// Opening and closing it takes about ten syncs, so it is opened only once indexAfter batches have
// accumulated. The few numbers that must be saved every second also go to progressFile.
type lazyIndex struct {
	dir string
	log *slog.Logger

	db      *badgerIndex   // nil while it is closed
	unused  int            // saves since the last one that reached Badger
	indexed map[uint64]int // batches that Badger knows of, by the segment's seq
}

func openLazyIndex(dir string, log *slog.Logger) (index, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return &lazyIndex{dir: dir, log: log}, nil
}

func (x *lazyIndex) load() (*checkpoint, error) {
	b, _ := os.ReadFile(filepath.Join(x.dir, progressFile)) // like a damaged one, a missing file is ignored
	progress := decodeProgress(b)
	if _, err := os.Stat(filepath.Join(x.dir, badger.ManifestFilename)); isMissing(err) {
		return progress, nil
	}
	c, err := x.openDB()
	if errors.Is(err, errNoReserve) {
		return progress, nil
	}
	return newest(c, progress), errors.Join(err, x.closeDB())
}

func (x *lazyIndex) save(c *checkpoint) error {
	err := x.saveTable(c)
	if err == nil || errors.Is(err, errNoReserve) {
		err = x.saveProgress(c)
	}
	if vfs.IsNoSpace(err) || redoubt.IsExhausted(err) {
		return nil // an old checkpoint is as good as none; try again with the next
	}
	return err
}

// saveTable saves c in Badger if that is due, and closes Badger when it has not been due for long.
func (x *lazyIndex) saveTable(c *checkpoint) error {
	missing := 0
	for seq, s := range c.Segments {
		missing += max(0, s.Batches-x.indexed[seq])
	}
	if missing < indexAfter {
		if x.unused++; x.unused >= closeAfter {
			return x.closeDB()
		}
		return nil
	}
	if x.db == nil {
		if _, err := x.openDB(); x.db == nil { // a database that could not be loaded is empty now
			return err
		}
	}
	x.unused = 0
	x.noteIndexed(c)
	return x.db.save(c)
}

// saveProgress overwrites the file in place, without a sync. Truncating it would make ext4 flush it.
func (x *lazyIndex) saveProgress(c *checkpoint) error {
	b, err := frame(c)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(x.dir, progressFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}

// decodeProgress returns nil unless b starts with a valid frame. The end of a longer one may follow.
func decodeProgress(b []byte) *checkpoint {
	if len(b) < 8 || uint64(le.Uint32(b)) > uint64(len(b)-8) {
		return nil
	}
	c := new(checkpoint)
	if unframe(b[:8+int(le.Uint32(b))], c) != nil {
		return nil
	}
	return c
}

// newest combines the checkpoints from Badger and from progressFile, which may be nil. Either may
// be the older one: a power cut can undo a write, and earlier versions do not know the file.
func newest(table, progress *checkpoint) *checkpoint {
	switch {
	case progress == nil:
		return table
	case table == nil || table.ID != progress.ID || table.Resets < progress.Resets:
		return progress
	case table.Resets > progress.Resets:
		return table
	}
	c := *table
	c.Watermark, c.Applied = max(c.Watermark, progress.Watermark), max(c.Applied, progress.Applied)
	c.Cursors = map[uint64]redoubt.LSN{}
	for _, from := range []*checkpoint{table, progress} {
		for serial, acked := range from.Cursors {
			c.Cursors[serial] = max(c.Cursors[serial], acked)
		}
	}
	return &c
}

// openDB opens Badger and returns its checkpoint, if it has one.
func (x *lazyIndex) openDB() (c *checkpoint, err error) {
	if x.db, err = openBadger(x.dir, x.log); err != nil {
		return nil, err
	}
	if c, err = x.db.load(); c != nil {
		x.noteIndexed(c)
	}
	return c, err
}

func (x *lazyIndex) noteIndexed(c *checkpoint) {
	x.indexed = make(map[uint64]int, len(c.Segments))
	for seq, s := range c.Segments {
		x.indexed[seq] = s.Batches
	}
}

// closeDB closes Badger, unless the file system is too full for that.
func (x *lazyIndex) closeDB() error {
	if x.db == nil {
		return nil
	}
	err := x.db.close()
	if errors.Is(err, errNoReserve) {
		return nil
	}
	x.db = nil
	return err
}

func (x *lazyIndex) busy() bool { return x.db != nil }

func (x *lazyIndex) close() error { return x.closeDB() }
