package blockdev

import "os"

// FileWatch notices programs that open a file for writing. Unlike Image.Watch it adds nothing to
// the cost of a write, but it notices a program only when that closes the file.
type FileWatch struct {
	monitor *Monitor
	events  *subscription
}

// WatchFile watches f, which must stay open until the watch is closed.
func (m *Monitor) WatchFile(f *os.File) (*FileWatch, error) {
	events, err := m.subscribe(int(f.Fd()))
	if err != nil {
		return nil, err
	}
	return &FileWatch{m, events}, nil
}

// Touched reports whether another program may have written to the file since the last call.
func (w *FileWatch) Touched() bool {
	e := w.monitor.collect(w.events)
	return e.cause != "" || e.lost
}

// Close ends the watch.
func (w *FileWatch) Close() { w.monitor.unsubscribe(w.events) }
