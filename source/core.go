package source

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/dropped"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// core is what all parts of a group work on. It is complete before the first of them
// runs, and does not change then, but for the cursor and the settings.
type core struct {
	cfg     GroupConfig // as it was opened: what Reconfigure changes is read from settings()
	inForce atomic.Pointer[settings]
	host    *Config
	startID uint32 // random, because a restored host counts the same starts again
	log     *slog.Logger
	journal *journal.Journal
	custody *ship.Custody  // what relays hold of it
	dropped *dropped.Table // checksums of the writes that it has dropped
	disks   *blockdev.Group
	// cursor is that of what the secondary has in the journal; nil while the group is
	// unprotected.
	cursor atomic.Pointer[journal.Cursor]

	watchMu sync.Mutex // guards watches, and is held while the settings are replaced
	watches map[*settingWatch]bool

	recentMu      sync.Mutex    // held while the list of recent bookmarks is replaced
	recentChanges atomic.Uint64 // see Group.BookmarkChanges

	lodger Tenant // see tenant
	kind   kind
	traits // of the kind

	clock       atomic.Pointer[time.Time] // dates the records of a cut; nil between cuts
	journalFull bell.Bell                 // rung when a write finds no room
	tenantGone  atomic.Bool               // a planned failover has shut the tenant down
}

// cursorName is the journal's cursor of the stream to the secondary site.
const cursorName = "target"

// keepName is the cursor that keeps what the secondary has without all of its
// redundancy. Only a writer has it.
const keepName = "whole"

// complain warns of what lasts until an operator does something about it: once a minute,
// however often it is met.
func (c *core) complain(msg string, args ...any) {
	c.host.complaints.Warn(c.log, c.host.Now(), fmt.Sprint(c.cfg.Name, msg, args), msg, args...)
}

// newTasks returns a context and a wait group for background tasks. stop ends them and waits for them.
func newTasks(parent context.Context) (ctx context.Context, wg *sync.WaitGroup, stop func()) {
	ctx, cancel := context.WithCancel(parent)
	wg = new(sync.WaitGroup)
	return ctx, wg, func() { cancel(); wg.Wait() }
}

// folder is where the group keeps what is not on its disks.
func (c *core) folder() string { return c.host.groupDir(c.cfg.Name) }

// despiteTrims calls read, and again whenever it fails because the journal has meanwhile trimmed
// records that the secondary has.
func (c *core) despiteTrims(read func() error) error {
	for {
		tail := c.journal.Tail()
		if err := read(); !errors.Is(err, redoubt.ErrGap) || c.journal.Tail() == tail {
			return err
		}
	}
}

func (c *core) journalDir() string {
	return cmp.Or(c.cfg.JournalDir, filepath.Join(c.folder(), "journal"))
}

func (c *core) flush(upTo redoubt.LSN) error { return c.journal.Sync(context.Background(), upTo) }

// secondary returns the cursor of what the secondary has, nil while the group
// is unprotected.
func (c *core) secondary() *journal.Cursor {
	return c.cursor.Load()
}

// shipped returns the last LSN that is safe at the secondary, 0 while the group is
// unprotected.
func (c *core) shipped() redoubt.LSN {
	if cur := c.secondary(); cur != nil {
		return cur.Acked()
	}
	return 0
}

// tie has the journal keep all that it still has for the secondary.
func (c *core) tie() error {
	cur, err := c.journal.Cursor(cursorName, c.journal.Tail()-1)
	if err == nil {
		c.cursor.Store(cur)
	}
	return err
}

// untie lets the journal go of what the secondary does not have: it keeps only
// what the disks need.
func (c *core) untie() error {
	c.cursor.Store(nil)
	for _, name := range []string{cursorName, keepName} {
		if err := c.journal.RemoveCursor(name); err != nil && !errors.Is(err, redoubt.ErrNotFound) {
			return err
		}
	}
	c.dropped.Sweep()
	return nil
}

// putState makes v durable under key.
func (c *core) putState(key string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return c.journal.PutState(key, b)
}

// writeJSON replaces a file, durably, by v as one line of JSON.
func writeJSON(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return vfs.WriteAtomic(vfs.OS, path, append(b, '\n'))
}

// readJSON decodes a file into v, and reports whether it exists. op and hint are for a damaged one.
func readJSON(path string, v any, op, hint string) (found bool, err error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return false, &redoubt.Error{Op: op, Object: path, Err: fmt.Errorf("%w: %v", redoubt.ErrCorrupt, err), Hint: hint}
	}
	return true, nil
}

func loadState[T any](c *core, key string) (v T, ok bool, err error) {
	b, ok, err := c.journal.State(key)
	if err != nil || !ok {
		return v, false, err
	}
	if err := json.Unmarshal(b, &v); err != nil {
		return v, false, &redoubt.Error{Op: "read the journal's metadata entry", Object: key, Err: fmt.Errorf("%w: %v", redoubt.ErrCorrupt, err)}
	}
	return v, true, nil
}

// now is the journal's clock.
func (c *core) now() time.Time {
	if t := c.clock.Load(); t != nil {
		return *t
	}
	return c.host.Now()
}
