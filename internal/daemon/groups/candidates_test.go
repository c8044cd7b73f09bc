package groups

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestListedFilesCannotLeadElsewhere(t *testing.T) {
	dir := t.TempDir()
	file := func(path string) string {
		path = filepath.Join(dir, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, make([]byte, 512), 0o600)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const others = "users other than root can change"
	problems := map[string]string{
		file("good/a"): "", dir + "/alias/a": "", file("sticky/mine/a"): "",
		dir + "/good/soft": "symbolic link", dir + "/good/hard": "hard link",
		file("open/a"): others, file("open/below/a"): others, file("sticky/a"): others,
		dir + "/open/to-good/a": others, dir + "/good/to-open/a": others,
	}
	if err := errors.Join(os.Chmod(dir, 0o700), os.Chmod(filepath.Dir(dir), 0o700),
		os.Symlink(file("private/a"), dir+"/good/soft"), os.Link(file("private/b"), dir+"/good/hard"),
		os.Symlink(dir+"/good", dir+"/alias"), os.Symlink(dir+"/good", dir+"/open/to-good"), os.Symlink(dir+"/open", dir+"/good/to-open"),
		os.Chmod(dir+"/open", 0o770), os.Chmod(dir+"/sticky", 0o777|os.ModeSticky)); err != nil {
		t.Fatal(err)
	}
	for path, want := range problems {
		if got := listedCandidate(path).Problem; (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}

func TestSpareDiskMustBeBlank(t *testing.T) {
	const size = 4 << 20
	path := filepath.Join(t.TempDir(), "disk")
	for _, at := range []int{-1, 510, 64 << 10, size - 8192} { // none, a partition table, btrfs, and RAID metadata 1.0
		content := make([]byte, size)
		if at >= 0 {
			content[at] = 1
		}
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := spareCandidate(path, size).Problem; (got == "") != (at < 0) {
			t.Errorf("with data at %d: %q", at, got)
		}
	}
}

func TestDeadSpareDiskBlocksOnlyOneScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s spareScan
		scans, respond := make(chan struct{}, 10), make(chan struct{})
		scan := func() []Candidate {
			scans <- struct{}{}
			<-respond
			return []Candidate{{Path: "disk"}}
		}
		for range 3 {
			s.get(scan)
			time.Sleep(spareScanEvery)
		}
		close(respond)
		synctest.Wait()
		if len(scans) != 1 || len(s.get(scan)) != 1 || len(s.get(scan)) != 1 || len(scans) != 2 {
			t.Errorf("%d scans were started", len(scans))
		}
	})
}
