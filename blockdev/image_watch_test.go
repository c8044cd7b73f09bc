package blockdev

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/imagewatch"
)

const watchedSize = 1 << 20

func noErrors(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func watchImage(t testing.TB, m *Monitor, path string) *Image {
	t.Helper()
	im, err := OpenImage(path, 0)
	noErrors(t, err)
	t.Cleanup(func() { noErrors(t, im.Close()) })
	noErrors(t, im.Watch(m))
	return im
}

// oldImage returns an image whose next write changes its mtime, however coarse the clock is.
func oldImage(t testing.TB) string {
	path := newImage(t, watchedSize)
	noErrors(t, os.Chtimes(path, time.Time{}, time.Unix(1e9, 0)))
	return path
}

// withEachNotifier runs a test with fanotify, where that is available, and with inotify.
func withEachNotifier(t *testing.T, test func(*testing.T, *Monitor)) {
	t.Run("default", func(t *testing.T) { test(t, &Monitor{}) })
	t.Run("inotify", func(t *testing.T) { test(t, &Monitor{files: imagewatch.Monitor{InotifyOnly: true}}) })
}

func openForWriting(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	noErrors(t, err)
	t.Cleanup(func() { _ = f.Close() }) // the test may have closed it
	return f
}

func wantUndisturbed(t *testing.T, im *Image, after string) {
	t.Helper()
	if got := im.Inspect(); got.Written != "" || got.Unsure || got.Detached || got.Missing != 0 || got.Loop != "" {
		t.Errorf("after %s: %+v", after, got)
	}
}

func TestOwnWorkAndReadersAreNoInterference(t *testing.T) {
	withEachNotifier(t, func(t *testing.T, m *Monitor) {
		path := oldImage(t)
		im, p := watchImage(t, m, path), make([]byte, 4096)
		done := make(chan error)
		go func() {
			var err error
			for i := range uint64(eventBudget / 2) {
				err = errors.Join(err, im.WriteAt(p, i%256*4096), im.WritevAt([][]byte{p, p}, 0), im.Zero(redoubt.Extent{Len: 4096}, i%2 == 0))
			}
			done <- errors.Join(err, im.Sync(), im.readUncached(make([]byte, 512), 0))
		}()
		for writing := true; writing; wantUndisturbed(t, im, "own writes") {
			select {
			case err := <-done:
				noErrors(t, err)
				writing = false
			default:
			}
		}
		noErrors(t, exec.Command("cp", path, path+".backup").Run(), os.Chmod(path, 0o640), os.Chown(path, -1, os.Getgid()), os.Link(path, path+".link"))
		wantUndisturbed(t, im, "a backup and changes of attributes")
		refused(t, path, "another redoubtd")
		wantUndisturbed(t, im, "a refused OpenImage")
		noErrors(t, im.Close())
		wantUndisturbed(t, im, "Close")
	})
}

// The writer keeps the file open, and a write of the image's own follows its write.
func TestForeignWritesAreNoticed(t *testing.T) {
	for name, write := range map[string]func(*os.File) error{
		"write": func(f *os.File) error { _, err := f.WriteAt([]byte{1}, 8192); return err },
		"punch": func(f *os.File) error {
			return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 4096)
		},
		"truncate and restore": func(f *os.File) error { return errors.Join(f.Truncate(0), f.Truncate(watchedSize)) },
		"mmap": func(f *os.File) error {
			b, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_WRITE, unix.MAP_SHARED)
			if err != nil {
				return err
			}
			b[0] = 1
			return errors.Join(unix.Munmap(b), f.Close()) // tmpfs does not update the mtime
		},
	} {
		t.Run(name, func(t *testing.T) {
			withEachNotifier(t, func(t *testing.T, m *Monitor) {
				im, other := watchImage(t, m, oldImage(t)), watchImage(t, m, oldImage(t))
				noErrors(t, write(openForWriting(t, im.Path())), im.WriteAt(make([]byte, 512), 0))
				wantUndisturbed(t, other, "a write to another image")
				if im.Inspect().Written == "" {
					t.Error("not noticed")
				}
				wantUndisturbed(t, im, "it was reported")
			})
		})
	}
}

func TestForeignWriteBetweenRoundsIsNoticed(t *testing.T) {
	g, im := groupOnImage(t, watchedSize)
	noErrors(t, im.Watch(&Monitor{files: imagewatch.Monitor{InotifyOnly: true}}), g.Volumes()[0].Write(make([]byte, 512), 0, true))
	g.kickApplier()
	for stamped := false; !stamped; time.Sleep(time.Millisecond) {
		im.watch.mu.Lock()
		stamped = im.watch.stamped && im.watch.ended > 0
		if stamped && im.watch.atOnce && im.watch.synced > 0 {
			t.Error("only the sync has taken a stamp")
		}
		im.watch.mu.Unlock()
	}
	noErrors(t, os.Chtimes(im.Path(), time.Time{}, time.Unix(1e9, 0)), g.Volumes()[0].Write(make([]byte, 512), 0, true), g.Drain(t.Context()))
	if im.Inspect().Written == "" {
		t.Error("not noticed")
	}
}

// While the image is writing it has no stamp, and only notifications are left.
func TestForeignWritesDuringOwnWritesAreNoticed(t *testing.T) {
	withEachNotifier(t, func(t *testing.T, m *Monitor) {
		im := watchImage(t, m, oldImage(t))
		im.watch.beginWrite()
		defer im.watch.endWrite()
		f := openForWriting(t, im.Path())
		child := exec.Command("echo", "data")
		child.Stdout = f
		noErrors(t, child.Run())
		if got := im.Inspect().Written; im.watch.budget > 0 && !strings.HasPrefix(got, writtenBy) {
			t.Errorf("while the file is open: %q", got)
		}
		noErrors(t, f.Close())
		if got := im.Inspect().Written; !strings.HasPrefix(got, closedAfterWriting) {
			t.Errorf("after it was closed: %q", got)
		}
	})
}

func TestBusyImageTurnsWriteEventsOff(t *testing.T) {
	im := watchImage(t, &Monitor{}, oldImage(t))
	if im.watch.budget == 0 {
		t.Skip("no fanotify here")
	}
	causesEvent := func() bool {
		noErrors(t, im.WriteAt(make([]byte, 512), 0))
		return len(im.watch.events.Next().Writers) > 0
	}
	for range 2 {
		events := 0
		for range 2 * eventBudget {
			if causesEvent() {
				events++
			}
		}
		if events == 0 || events > eventBudget {
			t.Errorf("%d events between two inspections", events)
		}
		im.Inspect()
	}
}

func TestInspectionFollowsThePathAndTheSize(t *testing.T) {
	path, err := filepath.EvalSymlinks(oldImage(t))
	noErrors(t, err)
	im := watchImage(t, &Monitor{}, path)
	f := openForWriting(t, path)
	for _, step := range []struct {
		name string
		do   func() error
		want Inspection
	}{
		{"enlarge", func() error { return f.Truncate(2 * watchedSize) }, Inspection{Name: path, Unsure: true}},
		{"close", f.Close, Inspection{Name: path, Unsure: true}},
		{"rename", func() error { return os.Rename(path, path+".moved") }, Inspection{Name: path + ".moved", Detached: true}},
		{"rename back", func() error { return os.Rename(path+".moved", path) }, Inspection{Name: path}},
		{"truncate", func() error { return os.Truncate(path, watchedSize-512) }, Inspection{Name: path, Missing: 512}},
		{"restore the size", func() error { return os.Truncate(path, watchedSize) }, Inspection{Name: path}},
		{"delete", func() error { return os.Remove(path) }, Inspection{Detached: true}},
		{"replace", func() error { return os.WriteFile(path, make([]byte, watchedSize), 0o600) }, Inspection{Detached: true}},
	} {
		noErrors(t, step.do())
		got := im.Inspect()
		if got.Name != step.want.Name || got.Detached != step.want.Detached || got.Missing != step.want.Missing || got.Unsure != step.want.Unsure || got.Unsure && got.Written != "" {
			t.Errorf("%s: %+v, want %+v", step.name, got, step.want)
		}
	}
}

func TestLoopDeviceOverAWatchedImage(t *testing.T) {
	m := &Monitor{}
	im := watchImage(t, m, oldImage(t))
	attachLoop(t, im.Path(), "--read-only")
	wantUndisturbed(t, im, "a read-only loop device")
	dev := attachLoop(t, im.Path())
	m.loopsAt = time.Time{}
	if got := im.Inspect().Loop; got != dev {
		t.Errorf("loop device %q, want %s", got, dev)
	}
}

func TestWatchedBlockDevice(t *testing.T) {
	withEachNotifier(t, func(t *testing.T, m *Monitor) {
		dev := attachLoop(t, oldImage(t))
		im := watchImage(t, m, dev)
		for range 3 {
			noErrors(t, im.WriteAt(make([]byte, 8192), 0), im.Zero(redoubt.Extent{Off: 65536, Len: 65536}, true))
			wantUndisturbed(t, im, "own writes")
			noErrors(t, im.Sync())
			wantUndisturbed(t, im, "a sync")
		}
		before, err := StampOf(dev)
		noErrors(t, err)
		f := openForWriting(t, dev)
		_, err = f.WriteAt([]byte{1}, 0)
		noErrors(t, err, f.Sync())
		after, err := StampOf(dev)
		noErrors(t, err)
		if got := im.Inspect(); got.Written == "" || !after.WrittenSince(before) {
			t.Errorf("a foreign write: %+v, stamps %+v and %+v", got, before, after)
		}
	})
}

func TestTwoLoopDevicesOverOneFile(t *testing.T) {
	path := oldImage(t)
	first, second := attachLoop(t, path, "--sizelimit=64K"), attachLoop(t, path, "--offset=64K")
	overlapping := attachLoop(t, path, "--offset=128K")
	for dev, want := range map[string]string{first: "", second: overlapping} {
		if got := watchImage(t, &Monitor{}, dev).Inspect().Loop; got != want {
			t.Errorf("%s shares its storage with %q, want %q", dev, got, want)
		}
	}
}

// The disk's own counter cannot show the write, because the image has unsynced writes of its own.
func TestWriteToPartitionOfWatchedDevice(t *testing.T) {
	dev := attachLoop(t, oldImage(t))
	noErrors(t, exec.Command("addpart", dev, "1", "1024", "1024").Run())
	t.Cleanup(func() { _ = exec.Command("delpart", dev, "1").Run() }) // the test may have removed it
	im, block := watchImage(t, &Monitor{}, dev), make([]byte, 4096)
	noErrors(t, im.WriteAt(block, 1024*512), im.Sync(), im.WriteAt(block, 0))
	wantUndisturbed(t, im, "an own write within the partition")
	f := openForWriting(t, dev+"p1")
	_, err := f.WriteAt([]byte{7}, 0)
	noErrors(t, err, f.Sync(), f.Close(), im.Sync())
	if got := im.Inspect(); !strings.Contains(got.Written, filepath.Base(dev)+"p1") {
		t.Errorf("after a write to the partition: %+v", got)
	}
	if noErrors(t, im.ReadAt(block, 1024*512)); block[0] != 7 {
		t.Error("the image still reads what its page cache held before the write to the partition")
	}
	wantUndisturbed(t, im, "the report")
	noErrors(t, exec.Command("delpart", dev, "1").Run())
	if got := im.Inspect(); !got.Unsure {
		t.Errorf("after the partition and its counter were removed: %+v", got)
	}
}
