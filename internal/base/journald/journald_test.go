package journald

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

const childVariable = "JOURNALD_TEST_CHILD"

// TestMain turns the test program into one that logs, if childVariable names a format.
func TestMain(m *testing.M) {
	format := os.Getenv(childVariable)
	if format == "" {
		os.Exit(m.Run())
	}
	o := &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}
	log := slog.New(NewHandler(func(w io.Writer) slog.Handler {
		if format == "json" {
			return slog.NewJSONHandler(w, o)
		}
		return slog.NewTextHandler(w, o)
	}))
	child := log.With("a", 1).WithGroup("g")
	log.Debug("d")
	log.Info("i\n<0>forged")
	child.Warn("w", "b", 2)
	log.Error("e")
	fmt.Fprintln(Stderr(slog.LevelError), "error: fatal")
	fmt.Fprintln(Stdout(slog.LevelInfo), "valid")
}

func TestOnlyTheJournalGetsPriorities(t *testing.T) {
	priorities := []string{"<7>", "<6>", "<4>", "<3>", "<3>"}
	for format, lines := range map[string][]string{
		"text": {`level=DEBUG msg=d`, `level=INFO msg="i\n<0>forged"`, `level=WARN msg=w a=1 g.b=2`, `level=ERROR msg=e`, "error: fatal"},
		"json": {`{"level":"DEBUG","msg":"d"}`, `{"level":"INFO","msg":"i\n<0>forged"}`, `{"level":"WARN","msg":"w","a":1,"g":{"b":2}}`, `{"level":"ERROR","msg":"e"}`, "error: fatal"},
	} {
		for _, journal := range []string{"stderr", "stdout", "another device", "malformed", "unset"} {
			stderr, stdout := create(t), create(t)
			variable := map[string]string{"stderr": identify(t, stderr, 0), "stdout": identify(t, stdout, 0), "another device": identify(t, stderr, 1), "malformed": "yes"}[journal]
			cmd := exec.CommandContext(t.Context(), os.Args[0])
			cmd.Env = append(os.Environ(), childVariable+"="+format, "JOURNAL_STREAM="+variable, "GOCOVERDIR="+t.TempDir())
			cmd.Stderr, cmd.Stdout = stderr, stdout
			if err := cmd.Run(); err != nil {
				t.Fatal(err)
			}
			want := map[*os.File]string{stdout: "valid\n"}
			if journal == "stdout" {
				want[stdout] = "<6>valid\n"
			}
			for i, line := range lines {
				if journal == "stderr" {
					line = priorities[i] + line
				}
				want[stderr] += line + "\n"
			}
			for f, text := range want {
				if got, err := os.ReadFile(f.Name()); err != nil || string(got) != text {
					t.Errorf("format %s, JOURNAL_STREAM is %s: got %q, %v; want %q", format, journal, got, err, text)
				}
			}
		}
	}
}

func create(t *testing.T) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// identify returns the JOURNAL_STREAM for a file, with an offset added to its device number.
func identify(t *testing.T, f *os.File, offset uint64) string {
	var st syscall.Stat_t
	if err := syscall.Stat(f.Name(), &st); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%d:%d", st.Dev+offset, st.Ino)
}

func TestQuotedTextCannotForgeAnEntry(t *testing.T) {
	long := strings.Repeat("x", maxLine)
	for message, want := range map[string]string{
		"error: a\n<0>b\n\nlevel=INFO\n": "<3>error: a\n<3>  <0>b\n<3>  level=INFO\n",
		"error: a\x00<0>b":               `<3>error: a\x00<0>b` + "\n",
		long + "<0>b\n":                  "<3>" + long + "\n<3>  <0>b\n",
	} {
		var got bytes.Buffer
		n, err := stream{&got, priorityOf(slog.LevelError)}.Write([]byte(message))
		if err != nil || n != len(message) || got.String() != want {
			t.Errorf("%.40q: wrote %.60q and returned %d, %v", message, got.String(), n, err)
		}
	}
}
