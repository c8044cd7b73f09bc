package cryptfs

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, fs vfs.FS, name string) vfs.File {
	t.Helper()
	f, err := fs.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	check(t, err)
	t.Cleanup(func() { _ = f.Close() }) // fails after a simulated power cut
	return f
}

func write(t *testing.T, f vfs.File, off int64, bufs ...[]byte) {
	t.Helper()
	n, err := f.WritevAt(bufs, off)
	if want := len(bytes.Join(bufs, nil)); err != nil || n != want {
		t.Errorf("wrote %d of %d bytes: %v", n, want, err)
	}
}

func content(t *testing.T, f vfs.File) []byte {
	t.Helper()
	b, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<30))
	check(t, err)
	return b
}

// The judge is a plain file of the host that gets the same calls.
func TestFileBehavesLikeAPlainFile(t *testing.T) {
	rng, dir := seeded.Rand(t), t.TempDir()
	f, plain := open(t, New(vfs.OS, secret.NewKey()), filepath.Join(dir, "encrypted")), open(t, vfs.OS, filepath.Join(dir, "plain"))
	number := func(most int64) int64 {
		if n := rng.Int64N(most); rng.IntN(2) == 0 {
			return n
		}
		return roundDown(rng.Int64N(most))
	}
	for step := range 1500 {
		off, n := number(1<<20), number([]int64{100, 5000, 5000, 600 << 10}[rng.IntN(4)])
		switch rng.IntN(10) {
		case 0:
			check(t, errors.Join(f.Truncate(off), plain.Truncate(off)))
		case 1:
			check(t, errors.Join(f.Allocate(off, n+1), plain.Allocate(off, n+1)))
		case 2:
			n = max(n, 1)
			check(t, errors.Join(f.PunchHole(off, n), plain.PunchHole(off, n)))
		default:
			p, a := noise(int(n)), number(n+1)
			b := a + number(n-a+1)
			write(t, f, off, p[:a], p[a:b], p[b:])
			write(t, plain, off, p) // afterwards, so that a changed buffer is noticed
		}
		size, err := plain.Size()
		check(t, errors.Join(err, plain.Truncate(roundUp(size))))
		off, n = max(0, off-number(2000)), n+number(4000)
		got, want := make([]byte, n), make([]byte, n)
		gotN, gotErr := f.ReadAt(got, off)
		wantN, wantErr := plain.ReadAt(want, off)
		if !bytes.Equal(got[:gotN], want[:wantN]) || n > 0 && !errors.Is(gotErr, wantErr) {
			t.Fatalf("step %d: reading %d bytes at %d gives %d, %v instead of %d, %v, or other content", step, n, off, gotN, gotErr, wantN, wantErr)
		}
		if clear(got); vfs.TryReadAt(f, got, off) && !bytes.Equal(got, want) {
			t.Fatalf("step %d: TryReadAt gives other content", step)
		}
	}
	if !bytes.Equal(content(t, f), content(t, plain)) {
		t.Error("the files differ")
	}
}

func TestPowerCutKeepsSyncedNeighbours(t *testing.T) {
	rng, key := seeded.Rand(t), secret.NewKey()
	for range 200 {
		mem := vfs.NewMem()
		f := open(t, New(mem, key), "/log")
		synced, tail := noise(1+rng.IntN(2000)), noise(1+rng.IntN(2000))
		write(t, f, 0, synced)
		check(t, errors.Join(f.Sync(), mem.SyncDir("/")))
		write(t, f, int64(len(synced)), tail)
		rest, ok := bytes.CutPrefix(content(t, open(t, New(mem.Crash(rng), key), "/log")), synced)
		if !ok {
			t.Fatal("an append has damaged synced bytes")
		}
		for i, b := range rest {
			if b != 0 && (i >= len(tail) || b != tail[i]) {
				t.Fatalf("byte %d of the torn append is neither old nor new", i)
			}
		}
	}
}

func TestConcurrentWritesToOneSector(t *testing.T) {
	f := open(t, New(vfs.OS, secret.NewKey()), filepath.Join(t.TempDir(), "sums"))
	var writers sync.WaitGroup
	for off := int64(0); off < 32; off += 4 {
		writers.Go(func() {
			for range 500 {
				want, got := []byte{byte(rand.Uint32()), 1, 2, 3}, make([]byte, 4)
				write(t, f, off, want)
				if _, err := f.ReadAt(got, off); err != nil || !bytes.Equal(got, want) {
					t.Errorf("got %x instead of %x: %v", got, want, err)
					return
				}
			}
		})
	}
	writers.Wait()
}

// Equal content must look different at each offset and in each file, even if it is zeros.
func TestStoredBlocksNeverRepeat(t *testing.T) {
	mem, seen := vfs.NewMem(), map[[blockSize]byte]bool{{}: true}
	fs := New(mem, secret.NewKey())
	for _, name := range []string{"/a", "/b"} {
		write(t, open(t, fs, name), 0, make([]byte, 8192))
		for b := content(t, open(t, mem, name)); len(b) > 0; b = b[blockSize:] {
			if seen[[blockSize]byte(b)] {
				t.Fatalf("%s repeats a block", name)
			}
			seen[[blockSize]byte(b)] = true
		}
	}
}

func TestRenameAndLock(t *testing.T) {
	fs := New(vfs.NewMem(), secret.NewKey())
	write(t, open(t, fs, "/a.tmp"), 0, []byte("text"))
	check(t, fs.Rename("/a.tmp", "/a"))
	if err := fs.Rename("/a", "/b"); err == nil || !bytes.HasPrefix(content(t, open(t, fs, "/a")), []byte("text")) {
		t.Errorf("a rename has made the file unreadable: %v", err)
	}
	_, err := fs.(vfs.Locker).Lock("/lock")
	check(t, err)
	if _, err := fs.(vfs.Locker).Lock("/lock"); !errors.Is(err, redoubt.ErrState) {
		t.Errorf("second lock: %v", err)
	}
}
