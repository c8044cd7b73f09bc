package digest

import (
	"bytes"
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/journal"
)

var disk = redoubt.Disk{ID: 1, Size: 8 * compare.ChunkSize}

func noErr(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir, stamp string) *Tracker {
	t.Helper()
	tr, err := OpenTracker(dir, stamp, func() {})
	noErr(t, err)
	return tr
}

func writeTo(chunk uint64) *redoubt.Write {
	return &redoubt.Write{Disk: disk.ID, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: chunk*compare.ChunkSize + 512, Len: 512}}
}

// read records that a chunk was read and had the sum {b}. during runs in the middle of the read.
func read(d compare.Digests, chunk uint64, b byte, during func() error) error {
	return d.Record(context.Background(), disk, chunk, chunk+1, func() ([]compare.Sum, error) {
		if during != nil {
			return []compare.Sum{{b}}, during()
		}
		return []compare.Sum{{b}}, nil
	})
}

// stored returns the chunks for which d has a sum.
func stored(d compare.Digests) (chunks []uint64) {
	for c := range disk.Size / compare.ChunkSize {
		if _, ok := d.Sum(disk, c); ok {
			chunks = append(chunks, c)
		}
	}
	return chunks
}

func TestSumIsUsedOnlyWhileItIsCurrent(t *testing.T) {
	tr := open(t, filepath.Join(t.TempDir(), "d"), "")
	all := tr.Since(0)
	for c := range uint64(5) {
		noErr(t, read(all, c, 1, nil))
	}
	tr.Note(writeTo(1))
	noErr(t, read(all, 2, 1, func() error { tr.Note(writeTo(2)); return nil }))
	tr.Note(writeTo(3))
	if read(all, 3, 1, func() error { return errors.New("EIO") }) == nil {
		t.Error("the error of a read is lost")
	}
	if got := stored(all); !slices.Equal(got, []uint64{0, 4}) {
		t.Errorf("chunks %v have sums", got)
	}
	tr.SetGeneration(1)
	noErr(t, read(all, 4, 1, nil))
	if got := stored(tr.Since(1)); !slices.Equal(got, []uint64{4}) {
		t.Errorf("chunks %v have sums of the new generation", got)
	}
	if _, ok := all.Sum(redoubt.Disk{ID: disk.ID, Size: 512}, 0); ok {
		t.Error("a chunk of another length has the same sum")
	}
}

func TestSumsSurviveOnlyACleanClose(t *testing.T) {
	for name, tc := range map[string]struct {
		between func(dir string) error // the save and the next open
		stamp   string
		want    []uint64
	}{
		"clean close":                {stamp: "a", want: []uint64{0, 1}},
		"written by another version": {stamp: "b"},
		"crash of the next start": {stamp: "a", between: func(dir string) error {
			_, err := OpenTracker(dir, "a", nil)
			return err
		}},
		"damaged bits":  {stamp: "a", between: func(dir string) error { return flip(filepath.Join(dir, savedFile), 50) }},
		"damaged entry": {stamp: "a", between: func(dir string) error { return flip(tableOf(dir, disk.ID, nil).path, 3) }, want: []uint64{1}},
	} {
		dir := filepath.Join(t.TempDir(), "d")
		tr := open(t, dir, "")
		for c := range uint64(3) {
			noErr(t, read(tr.Since(0), c, 1, nil))
		}
		tr.Note(writeTo(2))
		noErr(t, tr.Save("a"))
		if tc.between != nil {
			noErr(t, tc.between(dir))
		}
		if got := stored(open(t, dir, tc.stamp).Since(0)); !slices.Equal(got, tc.want) {
			t.Errorf("%s: chunks %v have sums, want %v", name, got, tc.want)
		}
	}
}

func flip(path string, at int) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	b[at] ^= 1
	return os.WriteFile(path, b, 0o600)
}

func TestChangedSideIsNamed(t *testing.T) {
	tr := open(t, filepath.Join(t.TempDir(), "d"), "")
	d := tr.Since(0)
	for c := range uint64(4) {
		noErr(t, read(d, c, 1, nil))
	}
	for c := range uint64(3) {
		tr.Agree(disk, c, compare.Sum{1})
	}
	tr.Complete([]redoubt.Disk{disk})
	tr.Note(writeTo(2))
	// 0 is unchanged, 1 changed by itself, 2 was written, 3 was never agreed on, and 4 was a hole.
	want := []compare.Side{compare.Remote, compare.Local, compare.Unknown, compare.Unknown, compare.Local}
	for pass := range 2 { // reading the damage a second time does not make it the truth
		for c, sum := range []byte{1, 2, 2, 1, 2} {
			noErr(t, read(d, uint64(c), sum, nil))
			if got := tr.Changed(disk, uint64(c)); got != want[c] {
				t.Errorf("pass %d, chunk %d: side %d, want %d", pass, c, got, want[c])
			}
		}
	}
}

func TestMemoFollowsTheFingerprint(t *testing.T) {
	tag := Tag{1}
	m := Memo{Dir: filepath.Join(t.TempDir(), "a", "g"), Fingerprint: func(redoubt.DiskID, redoubt.Extent) (Tag, error) { return tag, nil }, BlockFingerprints: noBlocks}
	noErr(t, read(m, 3, 1, nil))
	if got := stored(m); !slices.Equal(got, []uint64{3}) {
		t.Errorf("chunks %v have sums", got)
	}
	if tag = (Tag{2}); stored(m) != nil {
		t.Error("a sum is used for other writes")
	}
}

// The log knows the writes from before it began and those since, after the journal has lost both.
func TestWriteLogOutlivesTheJournal(t *testing.T) {
	j, err := journal.Open(t.TempDir(), journal.Options{Create: true, Start: redoubt.Position{Epoch: 1}, SegmentSize: 1 << 20, MaxBytes: 16 << 20})
	noErr(t, err)
	defer j.Close()
	tr := open(t, filepath.Join(t.TempDir(), "d"), "")
	write := func(chunks ...uint64) {
		for _, c := range chunks {
			ws := []redoubt.Write{*writeTo(c)}
			ws[0].Kind = redoubt.KindZero
			noErr(t, j.Append(ws))
			tr.Note(&ws[0])
		}
	}
	write(1, 2)
	log := tr.Watch(j)
	defer log.Close()
	write(3)
	noErr(t, log.Hold(1))
	write(4)
	noErr(t, j.Reset(j.Head()))
	var got []uint64
	last, err := log.Since(1, func(_ redoubt.DiskID, e redoubt.Extent) { got = append(got, e.Off/compare.ChunkSize) })
	if err != nil || last != 4 || !slices.Equal(got, []uint64{2, 3, 4}) {
		t.Errorf("chunks %v up to %d: %v", got, last, err)
	}
	if _, err := log.Since(0, func(redoubt.DiskID, redoubt.Extent) {}); !errors.Is(err, redoubt.ErrGap) {
		t.Errorf("a write that neither has: %v", err)
	}
}

func FuzzDigestFiles(f *testing.F) {
	f.Add(entry{compare.Sum{1}, Tag{2}}.encode(7))
	f.Add([]byte(`{"version":1,"disks":{"1":null,"2":{"written":"AQ=="}}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var raw [entryLen]byte
		copy(raw[:], b)
		if e, err := decodeEntry(7, raw); err == nil && !bytes.Equal(e.encode(7), raw[:]) {
			t.Errorf("%x is read as %v", raw, e)
		}
		sum := redoubt.Checksum(b)
		if s, ok := decodeSaved(append([]byte{byte(sum), byte(sum >> 8), byte(sum >> 16), byte(sum >> 24)}, b...)); ok {
			tr := &Tracker{disks: s.Disks}
			if tr.Note(writeTo(9)); !tr.Written(disk.ID, 9) {
				t.Error("a write is lost")
			}
		}
	})
}

func TestEncryptedSumsNeedTheirKey(t *testing.T) {
	dir, sum := t.TempDir(), compare.Sum([]byte("a checksum of thirty-two letters"))
	memo := func(c *cryptfs.Cipher) Memo {
		return Memo{Dir: dir, Cipher: c, Fingerprint: func(redoubt.DiskID, redoubt.Extent) (Tag, error) { return Tag{1}, nil }, BlockFingerprints: noBlocks}
	}
	m := memo(cryptfs.NewCipher(secret.NewKey()))
	if err := m.Record(t.Context(), disk, 1, 2, func() ([]compare.Sum, error) { return []compare.Sum{sum}, nil }); err != nil {
		t.Fatal(err)
	}
	if got, ok := m.Sum(disk, 1); !ok || got != sum {
		t.Errorf("got %q, %t", got, ok)
	}
	if stored, err := os.ReadFile(tableOf(dir, disk.ID, nil).path); err != nil || bytes.Contains(stored, sum[:8]) {
		t.Errorf("stored %q, %v", stored, err)
	}
	for _, other := range []Memo{memo(nil), memo(cryptfs.NewCipher(secret.NewKey()))} {
		if _, ok := other.Sum(disk, 1); ok {
			t.Error("the sum is used with another key")
		}
	}
}

func noBlocks(redoubt.DiskID, redoubt.Extent) ([]uint64, error) { return nil, nil }

func TestSumsStayWithinTheirRoom(t *testing.T) {
	tr := open(t, filepath.Join(t.TempDir(), "digests"), "")
	if tr.room == math.MaxUint64 {
		t.Error("a host's sums have no limit")
	}
	tr.room = 3
	d := tr.Since(0)
	for _, chunk := range []uint64{0, 1, 2, 3, 4, 1} {
		noErr(t, read(d, chunk, 1, nil))
	}
	info, err := os.Stat(tableOf(tr.dir, disk.ID, nil).path)
	noErr(t, err)
	if got := stored(d); !slices.Equal(got, []uint64{0, 1, 2}) || info.Size() != int64(3*entryLen) {
		t.Errorf("chunks %v have sums, in %d bytes", got, info.Size())
	}
}
