package imagefile

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// extent is data that an image is given.
type extent struct {
	off uint64
	b   []byte
}

func randomExtents(rng *rand.Rand, size uint64) (out []extent) {
	for at := uint64(0); at < size; {
		at += 512 * rng.Uint64N(1+rng.Uint64N(4096)) * rng.Uint64N(2)
		n := min(512*(1+rng.Uint64N(1+rng.Uint64N(2048))), 1<<20)
		if at >= size {
			break
		}
		b := make([]byte, min(n, size-at))
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		out = append(out, extent{at, b})
		at += uint64(len(b))
	}
	return out
}

// An image is what it was given, with holes of any length between, whichever way
// it goes to the disk, and its hash is that of the whole of it.
func TestImageFile(t *testing.T) {
	seed := seeded.Seed(t)
	t.Logf("seed %d", seed)
	for _, name := range []string{"direct", "refused", "raw"} {
		t.Run(name, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			size := uint64(90<<20 + 512*rng.IntN(100))
			want := make([]byte, size)
			path := filepath.Join(t.TempDir(), "image")
			r, err := Write(path, Options{Sparse: name != "raw", Hash: true}, func(im *File) error {
				im.out.cached.Store(name == "refused")
				err := im.Begin(&adminv1.PointHeader{Size: size})
				for _, e := range randomExtents(rng, size) {
					copy(want[e.off:], e.b)
					err = errors.Join(err, im.Data(e.off, e.b))
					clear(e.b) // it is not kept
				}
				if im.allocated > maxBlocks {
					t.Errorf("%d blocks", im.allocated)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			got, err := os.ReadFile(path)
			if err != nil || !bytes.Equal(got, want) {
				t.Fatalf("the file is not what was written: %v", err)
			}
			if s := sha256.Sum256(want); r.SHA256 != hex.EncodeToString(s[:]) {
				t.Fatalf("hash %s", r.SHA256)
			}
		})
	}
}

// An image of nothing but zeros, and one of no bytes at all.
func TestImageFileOfZeros(t *testing.T) {
	for _, size := range []uint64{0, 512, 9<<20 + 512} {
		path := filepath.Join(t.TempDir(), "image")
		r, err := Write(path, Options{Sparse: true, Hash: true}, func(im *File) error { return im.Begin(&adminv1.PointHeader{Size: size}) })
		if s := sha256.Sum256(make([]byte, size)); err != nil || r.SHA256 != hex.EncodeToString(s[:]) {
			t.Fatalf("%d bytes: %s, %v", size, r.SHA256, err)
		}
	}
}

// While neither the disk nor the hash goes on, no more than all blocks are taken.
func TestImageFileHoldsBack(t *testing.T) {
	im := &File{free: make(chan *block, maxBlocks), writes: make(chan *block, maxBlocks), head: &adminv1.PointHeader{},
		f: &vfs.Output{}, synced: 1 << 62, Progress: func(uint64, uint64, uint64) {}}
	data := make([]byte, 512)
	done := make(chan error)
	go func() {
		for i := range uint64(maxBlocks + 1) {
			if err := im.Data(i*blockBytes, data); err != nil {
				done <- err
			}
		}
		close(done)
	}()
	for range maxBlocks {
		k := <-im.writes
		select {
		case <-done:
			t.Fatal("more blocks than there are")
		default:
		}
		if k.at/blockBytes == maxBlocks-1 { // the last one that there is: now it must wait
			im.release(k)
		}
	}
	if err := <-done; err != nil || im.allocated != maxBlocks {
		t.Fatalf("%d blocks: %v", im.allocated, err)
	}
}

func TestFailedWriteLeavesNoFile(t *testing.T) {
	dir, broken := t.TempDir(), errors.New("broken")
	_, err := Write(filepath.Join(dir, "image"), Options{Hash: true}, func(im *File) error {
		return errors.Join(im.Begin(&adminv1.PointHeader{Size: 3}), im.Data(0, []byte("new")), broken)
	})
	if left, _ := os.ReadDir(dir); !errors.Is(err, broken) || len(left) > 0 {
		t.Fatalf("error %v, files %v", err, left)
	}
}
