package export

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestOverlayContinuesAfterAFullFileSystem(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=3m"); err != nil {
		t.Skipf("this host mounts no tmpfs: %v", err)
	}
	defer func() { check(syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	const runs = 300 // more than the first page of a log can list
	base := image(bytes.Repeat([]byte{1}, (2*runs+1)*overlayBlock))
	want, block := bytes.Clone(base), bytes.Repeat([]byte{2}, overlayBlock)
	o := openTest(t, dir, base)
	check(o.openCopy(true))
	for i := range uint64(runs) {
		off := 2 * i * overlayBlock
		check(errors.Join(o.WriteAt(block, off), o.adopt(base[:overlayBlock], off+overlayBlock, 0)))
		copy(want[off:], block)
	}
	compare := func(when string) {
		got := make([]byte, len(want))
		if err := o.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s: wrong content, or %v", when, err)
		}
	}
	const last = 2 * runs * overlayBlock
	attempt := func() []error {
		return []error{o.WriteAt(block[:512], last), o.WritevAt([][]byte{block}, last), o.Sync(), o.syncCopy(0)}
	}

	ballast := filepath.Join(dir, "ballast")
	if err := os.WriteFile(ballast, base, 0o600); !vfs.IsNoSpace(err) {
		t.Fatalf("filling the file system: %v", err)
	}
	for i, err := range attempt() {
		if !vfs.CanRetry(err) {
			t.Fatalf("call %d: %v", i, err)
		}
	}
	compare("while full")

	check(os.Remove(ballast))
	check(errors.Join(attempt()...))
	copy(want[last:], block)
	check(o.Close())
	o = openTest(t, dir, base)
	defer o.Close()
	check(o.openCopy(false))
	if n := o.bytesAt(copied); n != runs*overlayBlock {
		t.Errorf("%d copied blocks were recorded, want %d", n/overlayBlock, runs)
	}
	compare("after reopening")
}
