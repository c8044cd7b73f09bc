package snapshot

import (
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// resultHold is how long another program gets to read the result of its backup, which the next cut
// replaces. Many programs read it without removing it, and so always use up this time.
const resultHold = 30 * time.Second

var errUnreadResult = busyWithJob("another program has yet to read the result of its backup")

// resultWatch knows since when libvirt has had its present result. It is safe for concurrent use.
type resultWatch struct {
	mu    sync.Mutex
	last  libvirt.BackupResult
	since time.Time
}

// awaited reports whether another program may still be polling for libvirt's result.
//
// Only a push backup ends by itself. A pull backup is ended by its program, and a migration, save or
// snapshot returns its outcome to the caller, so cuts do not wait for their results to be read.
func (w *resultWatch) awaited(s *libvirt.Session) (bool, error) {
	r, err := s.BackupResult()
	if err != nil {
		return false, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if r != w.last {
		w.last, w.since = r, time.Now()
	}
	mayBePush := r.Exists && !r.Pull && !r.Cancelled // a stop of the domain cancels a cut too
	return (r.Push || mayBePush) && time.Since(w.since) < resultHold, nil
}

// discardOwnResult removes the result of a cut that has just ended, so that no program takes it for
// that of its backup. A backup that waited for the cut may have ended too, even with nothing to copy.
// interrupted says that libvirt may have been restarted.
func discardOwnResult(s *libvirt.Session, interrupted bool) error {
	r, err := s.BackupResult()
	emptyPush := r.Succeeded && !r.Pull && !interrupted
	if !r.Exists || r.Push || emptyPush {
		return err
	}
	return s.DiscardResult()
}
