package imagewatch

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newFile(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "image")
	noErrors(t, os.WriteFile(path, make([]byte, 1<<16), 0o600))
	return path
}

// run runs a script in which $0 is path, and returns the shell's process ID.
func run(t *testing.T, script, path string) int {
	cmd := exec.Command("sh", "-ec", script, path)
	noErrors(t, cmd.Run())
	return cmd.Process.Pid
}

// withEachNotifier runs a test with fanotify, where that is available, and with inotify.
func withEachNotifier(t *testing.T, test func(*testing.T, *Monitor)) {
	t.Run("default", func(t *testing.T) { test(t, &Monitor{}) })
	t.Run("inotify", func(t *testing.T) { test(t, &Monitor{InotifyOnly: true}) })
}

func TestWatchesPassToAnotherMonitor(t *testing.T) {
	withEachNotifier(t, func(t *testing.T, m *Monitor) {
		path, alias := newFile(t), newFile(t)
		w, err := m.WatchPaths(path, alias)
		before := w.Activity()
		run(t, `echo x >>"$0"`, path)
		outdated, errOutdated := m.Export()
		read := w.Activity()
		next := &Monitor{InotifyOnly: m.InotifyOnly}
		if next.Import(outdated) == nil || next.ID() == m.ID() {
			t.Fatal("a state that lacks an event was imported")
		}
		fds, errExport := m.Export()
		noErrors(t, err, errOutdated, errExport)
		stored := map[string]int{}
		for name, fd := range fds {
			noErrors(t, dupInto(stored, name, fd), unix.SetNonblock(fd, false)) // as systemd does
		}
		noErrors(t, next.Import(fds))
		w, err = next.WatchPaths(path, alias)
		if noErrors(t, err); next.ID() != m.ID() || w.Activity() != read || !read.Since(before).MaybeClosed() {
			t.Fatal("the watch was not continued")
		}
		if new(Monitor).Import(stored) == nil {
			t.Error("a state was imported twice")
		}

		fds, err = next.Export()
		run(t, `echo x >>"$0"`, alias)
		last := &Monitor{InotifyOnly: m.InotifyOnly}
		noErrors(t, err, last.Import(fds))
		w, err = last.WatchPaths(path, alias)
		if noErrors(t, err); !w.Activity().Since(read).MaybeClosed() {
			t.Error("a write between Export and Import was missed")
		}
	})
}

func TestWatchingByPath(t *testing.T) {
	withEachNotifier(t, func(t *testing.T, m *Monitor) {
		path, alias, other := newFile(t), newFile(t), newFile(t)
		first, err := m.WatchPaths(path, alias)
		_, errOther := m.WatchPaths(other)
		noErrors(t, err, errOther)
		for _, c := range []struct {
			script, path  string
			write, closed bool
		}{
			{`echo x >>"$0"`, path, true, true},
			{`: <"$0"; chmod 640 "$0"`, path, false, false},
			{`: >>"$0"`, path, false, true},
			{`echo x >>"$0"`, alias, true, true},
			{`echo x >>"$0"`, other, false, false},
		} {
			again, err := m.WatchPaths(path, alias)
			noErrors(t, err)
			before := first.Activity()
			pid := run(t, c.script, c.path)
			got := again.Activity().Since(before)
			named := first.queue == &m.fanotify && os.Geteuid() == 0
			if got.MaybeClosed() != c.closed || named && (slices.Contains(got.Writers, pid) != c.write || slices.Contains(got.Closers, pid) != c.closed) {
				t.Errorf("%+v by process %d: %+v", c, pid, got)
			}
		}
		if w, err := m.WatchPaths(path + ".missing"); w != nil || !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a missing file: %v, %v", w, err)
		}
	})
}

func TestWatchingAnOpenFile(t *testing.T) {
	withEachNotifier(t, func(t *testing.T, m *Monitor) {
		path := newFile(t)
		f, err := os.Open(path)
		noErrors(t, err, os.Rename(path, path+".moved"))
		defer f.Close()
		for range 2 {
			w, err := m.WatchOpen(int(f.Fd()))
			noErrors(t, err)
			if got := w.Next(); got.MaybeClosed() {
				t.Errorf("a new watch reports %+v", got)
			}
			for _, on := range []bool{false, true, false} {
				reported := w.ReportWrites(on)
				run(t, `echo x >>"$0"`, path+".moved")
				if got := w.Next(); !got.MaybeClosed() || got.OpenElsewhere || reported != (len(got.Writers) > 0) {
					t.Errorf("with write events %t: %+v", reported, got)
				}
				if got := w.Next(); got.MaybeClosed() {
					t.Errorf("reported twice: %+v", got)
				}
			}
			run(t, `echo x >>"$0"`, path+".moved")
			if w.Close(); m.fanotify.users+m.inotify.users != 0 {
				t.Error("the monitor keeps a descriptor without a watch")
			}
		}
	})
}

func TestBusyWriterHidesNoOther(t *testing.T) {
	var before, a Activity
	for i := range 100 {
		a.note(unix.FAN_MODIFY, event{PID: min(i, 2), Number: uint64(i + 1)})
		if i == 0 {
			before = a
		}
	}
	if got := a.Since(before).Writers; !slices.Equal(got, []int{2, 1}) {
		t.Errorf("the writers are %v", got)
	}
}

func TestOverflowCountsAsAClose(t *testing.T) {
	m := &Monitor{InotifyOnly: true}
	paths := []string{newFile(t), newFile(t), newFile(t)}
	quiet, err := m.WatchPaths(paths[2])
	_, errBusy := m.WatchPaths(paths[:2]...)
	noErrors(t, err, errBusy)
	var limit int
	text, err := os.ReadFile("/proc/sys/fs/inotify/max_queued_events")
	_, errScan := fmt.Sscan(string(text), &limit)
	noErrors(t, err, errScan)
	for i := range limit + 1 { // the kernel merges equal events that follow each other
		f, err := os.OpenFile(paths[i%2], os.O_WRONLY, 0)
		noErrors(t, err, f.Close())
	}
	if got := quiet.Next(); !got.Lost || !got.MaybeClosed() {
		t.Errorf("got %+v", got)
	}
}

func TestUpperWrites(t *testing.T) {
	before := UpperWrites{"p1": 8, "p2": 0}
	for _, c := range []struct {
		now     UpperWrites
		written string
		lost    bool
	}{
		{UpperWrites{"p1": 8, "p2": 0, "p3": 0}, "", false},
		{UpperWrites{"p1": 8, "p2": 1}, "p2", false},
		{UpperWrites{"p1": 8, "p2": 0, "p3": 1}, "p3", false},
		{UpperWrites{"p1": 8}, "", true},
		{UpperWrites{"p1": 0, "p2": 0}, "", true},
		{UpperWrites{"p1": 4, "p2": 0}, "p1", true},
	} {
		if written, lost := c.now.Since(before); written != c.written || lost != c.lost {
			t.Errorf("%+v: got %q, %t", c, written, lost)
		}
	}
}

// Stamps are stored, so the counter must stay as version 0.3.0 built it.
func TestCounterOfADevice(t *testing.T) {
	out, err := exec.Command("losetup", "--find", "--show", newFile(t)).Output()
	if err != nil {
		t.Skip("cannot attach a loop device:", err)
	}
	node := strings.TrimSpace(string(out))
	defer run(t, `losetup -d "$0"`, node)
	want, err := exec.Command("sh", "-ec", `cd /sys/block/$0; printf '%s %s %s [%s]' $(cat /proc/sys/kernel/random/boot_id dev) $(stat -c %i .) $(cat diskseq)`, filepath.Base(node)).Output()
	var st unix.Stat_t
	noErrors(t, err, unix.Stat(node, &st))
	if got := StampOf(&st).Counter; got != string(want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
