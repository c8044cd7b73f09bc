package blockdev

import (
	"os"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/imagewatch"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// Monitor receives the kernel's notifications for all watched images of a host. It has no
// goroutine and never waits: Image.Inspect reads what has queued up. The zero value is ready
// for use, and it holds descriptors only while an image is watched.
type Monitor struct {
	files imagewatch.Monitor

	mu      sync.Mutex
	loops   sysfs.Loops
	loopsAt time.Time
}

// recentLoops returns the result of a scan of the loop devices, which serves all images for a second.
func (m *Monitor) recentLoops() sysfs.Loops {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.loopsAt.IsZero() || time.Since(m.loopsAt) >= time.Second {
		m.loops, m.loopsAt = sysfs.AttachedLoops(), time.Now()
	}
	return m.loops
}

// FileWatch notices programs that open a file for writing. Unlike Image.Watch it adds nothing to
// the cost of a write, but it notices a program only when that closes the file.
type FileWatch struct{ watch *imagewatch.Watch }

// WatchFile watches f, which must stay open until the watch is closed.
func (m *Monitor) WatchFile(f *os.File) (*FileWatch, error) {
	watch, err := m.files.WatchOpen(int(f.Fd()))
	if err != nil {
		return nil, err
	}
	return &FileWatch{watch}, nil
}

// Touched reports whether another program may have written to the file since the last call.
func (w *FileWatch) Touched() bool { return w.watch.Next().MaybeClosed() }

// Close ends the watch.
func (w *FileWatch) Close() { w.watch.Close() }
