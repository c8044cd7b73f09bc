package hold

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

var errBusy = fmt.Errorf("an earlier hold has not ended: %w", redoubt.ErrUnavailable)

// records is a directory with an empty file for each target that may be held. The process that holds
// them locks the directory, so the files in an unlocked one are abandoned.
type records struct {
	dir     string
	overrun string // the file with the last Overrun
	open    func(target) (control, error)
}

// handle is an open target.
type handle struct {
	target
	control
}

func newRecords(memoryDir string, open func(target) (control, error)) records {
	return records{filepath.Join(memoryDir, "held"), filepath.Join(memoryDir, "overrun"), open}
}

func (r records) path(t target) string { return filepath.Join(r.dir, t.String()) }

func (r records) hold(h handle) (held bool, err error) {
	if err := os.WriteFile(r.path(h.target), nil, 0o600); err != nil {
		return false, err
	}
	if held, err = h.hold(); held {
		return true, nil
	} else if err != nil {
		err = fmt.Errorf("%s: %w", h.target, err)
	}
	return false, errors.Join(err, os.Remove(r.path(h.target)))
}

func (r records) release(h handle) error {
	if err := h.release(); err != nil {
		return fmt.Errorf("%s is still held; release it with dmsetup resume or fsfreeze --unfreeze: %w", h.target, err)
	}
	return os.Remove(r.path(h.target))
}

// releaseAbandoned leaves the targets of a live process alone.
func (r records) releaseAbandoned() error {
	if files, _ := os.ReadDir(r.dir); len(files) == 0 {
		return nil
	}
	unlock, err := r.acquire()
	if err == nil {
		unlock()
	} else if errors.Is(err, errBusy) {
		return nil
	}
	return err
}

// acquire locks the directory, and releases the abandoned targets.
func (r records) acquire() (unlock func(), err error) {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(r.dir)
	if err != nil {
		return nil, err
	}
	unlock = func() { _ = dir.Close() }
	// A dying process may close its socket before it loses the lock.
	if !eventually(time.Second, func() bool { return unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil }) {
		unlock()
		return nil, errBusy
	}
	names, err := dir.Readdirnames(0)
	failures := make([]error, len(names))
	var running sync.WaitGroup
	for i, name := range names {
		kind, number, _ := strings.Cut(name, " ")
		running.Go(func() { failures[i] = r.openAndRelease(target{kind, number}) })
	}
	running.Wait()
	if err := errors.Join(append(failures, err)...); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

func (r records) openAndRelease(t target) error {
	c, err := r.open(t)
	if errors.Is(err, errNotMounted) {
		return os.Remove(r.path(t))
	} else if err != nil {
		return fmt.Errorf("open %s: %w", t, err)
	}
	defer c.Close()
	return r.release(handle{t, c})
}

// eventually reports whether ok returns true within the timeout.
func eventually(timeout time.Duration, ok func() bool) bool {
	for start := time.Now(); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Since(start) > timeout {
			return false
		}
	}
	return true
}
