package recovery

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// memoryDisks is an archive.Source with the disks d0, d1 and so on.
type memoryDisks [][]byte

func (m memoryDisks) Disks() (disks []redoubt.Disk) {
	for i, b := range m {
		disks = append(disks, redoubt.Disk{ID: redoubt.DiskID(i + 1), Name: fmt.Sprint("d", i), Size: uint64(len(b))})
	}
	return disks
}

func (m memoryDisks) NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
	size := uint64(len(m[d-1]))
	return redoubt.Extent{Off: from, Len: size - from}, from < size, nil
}

func (m memoryDisks) ReadAt(d redoubt.DiskID, p []byte, off uint64) error {
	copy(p, m[d-1][off:])
	return nil
}

func (m memoryDisks) Fingerprint(d redoubt.DiskID, e redoubt.Extent) ([sha256.Size]byte, error) {
	return sha256.Sum256(m[d-1][e.Off:e.End()]), nil
}

// A restoreBed is a point with two disks in a folder. The second has data, a hole, and more data.
type restoreBed struct {
	*testing.T
	disks memoryDisks
	point Point
	packs []string // smallest first: the pack table, the block map, the data
	to    string
}

const piece = 256 << 10

func newRestoreBed(t *testing.T) *restoreBed {
	b := &restoreBed{T: t, disks: memoryDisks{make([]byte, piece), make([]byte, 20*piece+512)}, to: t.TempDir()}
	random := rand.NewChaCha8([32]byte{})
	for _, part := range [][]byte{b.disks[0][:piece/2], b.disks[1][:piece], b.disks[1][19*piece:]} {
		_, _ = random.Read(part) // never fails
	}
	id, idErr := secret.NewIdentity()
	folder, err := archive.Connect(archive.Config{URL: t.TempDir()})
	b.must(errors.Join(idErr, err))
	_, err = folder.Prepare(t.Context())
	b.must(err)
	b.point.Archive = archive.New(folder, secret.NewKey())
	b.point.Point, err = b.point.Archive.Write(t.Context(), archive.Request{Description: archive.Description{Group: "g"}, Source: b.disks, Recipient: id.Recipient(), Until: time.Now().Add(time.Hour)})
	b.must(err)
	b.packs, _ = filepath.Glob(folder.String() + "/*/packs/*")
	slices.SortFunc(b.packs, func(x, y string) int { return len(b.read(x)) - len(b.read(y)) })
	return b
}

func (b *restoreBed) must(err error) {
	if b.Helper(); err != nil {
		b.Fatal(err)
	}
}

func (b *restoreBed) read(path string) []byte {
	data, err := os.ReadFile(path)
	b.must(err)
	return data
}

// flip inverts bytes of a file. Negative offsets count from its end.
func (b *restoreBed) flip(path string, offsets ...int) {
	data := b.read(path)
	for _, off := range offsets {
		data[(off+len(data))%len(data)] ^= 0xff
	}
	b.must(os.WriteFile(path, data, 0o600))
}

// restore expects an error, or else images that are right except for zeros in the ranges that it reports.
func (b *restoreBed) restore(o Options, want error) (lost uint64) {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	o.Dir, o.Hash = b.to, true
	out, err := Restore(ctx, b.point.Archive.Open(ctx, b.point.Point), o)
	if !errors.Is(err, want) || err == nil && len(out.Disks) != len(b.disks) {
		b.Fatalf("got %v and %v, want %v", out, err, want)
	}
	for i, d := range out.Disks {
		image := bytes.Clone(b.disks[i])
		for _, m := range d.Missing {
			clear(image[m.Off:][:m.Len])
			if lost += m.Len; !bytes.Contains(b.read(d.MissingList), fmt.Appendf(nil, "\n%d %d\n", m.Off, m.Len)) {
				b.Errorf("%s lacks %v", d.MissingList, m)
			}
		}
		if !bytes.Equal(b.read(d.File), image) || o.Devices[d.Disk] == "" && d.SHA256 != fmt.Sprintf("%x", sha256.Sum256(image)) {
			b.Errorf("%s has the wrong content or hash", d.File)
		}
	}
	if left, _ := filepath.Glob(b.to + "/*"); err == nil && lost == 0 && len(left) != len(b.disks) {
		b.Errorf("the directory has %v", left)
	}
	return lost
}

func TestRestoreResumes(t *testing.T) {
	for _, device := range []bool{false, true} {
		b := newRestoreBed(t)
		var done, total uint64
		o, partial := Options{Progress: func(d, t uint64) { done, total = d, t }}, b.to+"/d1.img.redoubt-partial"
		if device {
			partial = b.to + "/device"
			b.must(os.WriteFile(partial, make([]byte, len(b.disks[1])), 0o600))
			o.Devices, o.Replace = map[string]string{"d1": partial}, true
		}
		b.flip(b.packs[2], -1)
		b.restore(o, redoubt.ErrCorrupt)
		// Now the archive lacks parts that were restored, and the partial image is wrong in data and in a hole.
		b.flip(b.packs[2], -1, 100, piece+5000)
		b.flip(partial, 0, 5*piece)
		if !device {
			for _, off := range []int{piece / 4, -1} { // the finished image has been used meanwhile
				b.flip(b.to+"/d0.img", off)
				b.restore(o, redoubt.ErrExists)
				b.flip(b.to+"/d0.img", off)
			}
		}
		if b.restore(o, nil); done != total || total != 4*piece {
			t.Errorf("the progress ended at %d of %d", done, total)
		}
	}
}

func TestRestoreKeepsLinkedFiles(t *testing.T) {
	b := newRestoreBed(t)
	b.must(os.Link(b.packs[2], b.to+"/d0.img.redoubt-partial"))
	b.restore(Options{}, redoubt.ErrExists)
}

func TestRestoreSkipsDamage(t *testing.T) {
	b := newRestoreBed(t)
	for _, c := range []struct {
		name string
		pack int
		harm func(path string)
		lost uint64
	}{
		{"a chunk", 2, func(p string) { b.flip(p, piece) }, 64 << 10},
		{"the end of the data", 2, func(p string) { b.must(os.Truncate(p, int64(len(b.read(p))-1))) }, 512},
		{"all data", 2, func(p string) { b.must(os.Remove(p)) }, 2.5*piece + 512},
		{"a leaf", 1, func(p string) { b.flip(p, 20) }, piece},
		{"the pack table", 0, func(p string) { b.must(os.Remove(p)) }, 21*piece + 512},
	} {
		b.to = t.TempDir()
		intact := b.read(b.packs[c.pack])
		c.harm(b.packs[c.pack])
		if lost := b.restore(Options{SkipDamaged: true}, nil); lost != c.lost {
			t.Errorf("damage to %s cost %d bytes, want %d", c.name, lost, c.lost)
		}
		b.must(os.WriteFile(b.packs[c.pack], intact, 0o600))
		b.restore(Options{Replace: true}, nil)
		c.harm(b.packs[c.pack])
		if lost := b.restore(Options{SkipDamaged: true, Replace: true}, nil); c.pack == 2 && lost > 0 {
			t.Errorf("damage to %s cost %d bytes that the image already had", c.name, lost)
		}
		b.must(os.WriteFile(b.packs[c.pack], intact, 0o600))
	}
}
