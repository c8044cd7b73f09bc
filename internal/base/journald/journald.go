// Package journald gives a program's output its priority in the systemd journal.
//
// journald reads a service's output line by line, and takes a prefix such as "<4>" as the line's priority; see
// sd-daemon(3). The prefix is added only to a stream whose device and inode are those in JOURNAL_STREAM, because a
// child process inherits the variable even if its output goes elsewhere; see systemd.exec(5).
package journald

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"os"
	"slices"

	"github.com/coreos/go-systemd/v22/journal"
)

// Stderr returns standard error, for messages of the given level. Each call of Write is one message.
func Stderr(level slog.Level) io.Writer {
	if ok, _ := journal.StderrIsJournalStream(); ok { // false on any error
		return stream{os.Stderr, priorityOf(level)}
	}
	return os.Stderr
}

// Stdout is like Stderr, for standard output.
func Stdout(level slog.Level) io.Writer {
	if ok, _ := journal.StdoutIsJournalStream(); ok {
		return stream{os.Stdout, priorityOf(level)}
	}
	return os.Stdout
}

// NewHandler returns a handler that logs to standard error. format must return a handler that writes each
// record with one call of Write, as those of log/slog do.
func NewHandler(format func(io.Writer) slog.Handler) slog.Handler {
	if ok, _ := journal.StderrIsJournalStream(); !ok {
		return format(os.Stderr)
	}
	var h handler
	for p := range h {
		h[p] = format(stream{os.Stderr, priority(p)})
	}
	return h
}

// priority is an index into prefixes.
type priority int

var prefixes = [...]string{"<7>", "<6>", "<4>", "<3>"} // debug, info, warning, err

func priorityOf(level slog.Level) priority {
	switch {
	case level < slog.LevelInfo:
		return 0
	case level < slog.LevelWarn:
		return 1
	case level < slog.LevelError:
		return 2
	}
	return 3
}

// handler passes each record to the handler for its priority.
type handler [len(prefixes)]slog.Handler

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h[priorityOf(level)].Enabled(ctx, level)
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	return h[priorityOf(r.Level)].Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for p := range h {
		h[p] = h[p].WithAttrs(slices.Clone(attrs)) // each handler owns its slice
	}
	return h
}

func (h handler) WithGroup(name string) slog.Handler {
	for p := range h {
		h[p] = h[p].WithGroup(name)
	}
	return h
}

// maxLine is below journald's default LineMax of 48 KiB.
const maxLine = 46 << 10

// stream writes messages of one priority.
//
// journald begins a new entry after a newline, after a NUL byte, and when a line reaches LineMax. A message may
// quote a user's text, which must neither choose the priority of such an entry nor pass for a message of its own.
// So NUL bytes are escaped, long lines are broken here, and all lines but the first are indented.
type stream struct {
	w        io.Writer
	priority priority
}

func (s stream) Write(message []byte) (int, error) {
	var out []byte
	indent := ""
	for line := range bytes.Lines(bytes.ReplaceAll(message, []byte{0}, []byte(`\x00`))) {
		for part := range slices.Chunk(bytes.TrimSuffix(line, []byte("\n")), maxLine) {
			out = append(out, prefixes[s.priority]+indent...)
			out = append(append(out, part...), '\n')
			indent = "  "
		}
	}
	if _, err := s.w.Write(out); err != nil { // in one call, so that concurrent messages do not mix
		return 0, err
	}
	return len(message), nil
}
