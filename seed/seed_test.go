package seed

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/ship"
)

// image is one disk in memory.
type image []byte

func (m image) NextData(_ redoubt.DiskID, from uint64) (redoubt.Extent, bool) {
	return redoubt.Extent{Off: from, Len: uint64(len(m)) - from}, from < uint64(len(m))
}

func (m image) ReadCurrent(_ redoubt.DiskID, p []byte, off uint64) error {
	copy(p, m[off:])
	return nil
}

// siteKey is fixed, so that the fuzzer's corpus stays readable.
var siteKey = secret.Key{1}

func unlock(l *Lock) (secret.Key, error) { return siteKey.Unlock(l.Key, l.Label()) }

func publicKey(t testing.TB) secret.PublicKey {
	public, err := siteKey.Public()
	if err != nil {
		t.Fatal(err)
	}
	return public
}

func bothVersions(t *testing.T, test func(*testing.T, secret.PublicKey)) {
	t.Run("plain", func(t *testing.T) { test(t, nil) })
	t.Run("encrypted", func(t *testing.T) { test(t, publicKey(t)) })
}

func sample(t testing.TB, size int, site secret.PublicKey) (image, []byte) {
	m := make(image, size)
	for i := size / 4; i < size; i++ {
		m[i] = byte(i % 251)
	}
	return m, write(t, m, site)
}

func write(t testing.TB, m image, site secret.PublicKey) []byte {
	var file bytes.Buffer
	if err := Write(t.Context(), &file, Header{Group: "g", Written: time.Unix(1, 0), Disks: []redoubt.Disk{{ID: 1, Name: "a", Size: uint64(len(m))}}}, site, m); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func verify(t testing.TB, file []byte) error {
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		return err
	}
	return r.Verify(t.Context(), func(uint64) {})
}

func open(file []byte) (*Reader, error) {
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	return r, r.Unlock(unlock)
}

func verifyWithKey(t testing.TB, file []byte) error {
	r, err := open(file)
	if err != nil {
		return err
	}
	return r.Verify(t.Context(), func(uint64) {})
}

func TestASeedHoldsTheDisk(t *testing.T) { bothVersions(t, holdsTheDisk) }

func holdsTheDisk(t *testing.T, site secret.PublicKey) {
	want, file := sample(t, 12<<20+512, site)
	r, err := open(file)
	if err != nil {
		t.Fatal(err)
	}
	got := make(image, len(want))
	for b, err := r.Next(); !errors.Is(err, io.EOF); b, err = r.Next() {
		d, bad := Parse(b, r.Deltas-1, r.Group, r.Disks)
		if err != nil || bad != nil {
			t.Fatal(err, bad)
		}
		to := redoubt.Position{Epoch: 7, LSN: 99}
		d.Move(to, 5)
		if d, err = ship.Parse(d.Encoded()); err != nil || d.Position() != to {
			t.Fatal("moved:", err)
		}
		if err := d.Each(func(e *ship.Entry, data []byte) error { copy(got[e.Extent.Off:], data); return nil }); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(got, want) || r.Deltas != 3 || r.Bytes != uint64(len(file)) {
		t.Errorf("other content, or %d deltas and %d of %d bytes", r.Deltas, r.Bytes, len(file))
	}
}

func TestOnlyAPlainSeedShowsTheDisk(t *testing.T) {
	m := make(image, 64<<10)
	_, _ = rand.Read(m) // never fails; random data is stored uncompressed
	bothVersions(t, func(t *testing.T, site secret.PublicKey) {
		if found := bytes.Contains(write(t, m, site), m[5000:5020]); found != (site == nil) {
			t.Errorf("the disk's content is in the file: %v", found)
		}
	})
}

type frame struct {
	typ  uint8
	body []byte
}

func split(file []byte) (all []frame) {
	r := wire.Reader{R: bytes.NewReader(file[len(magic):]), Max: MaxDelta}
	for typ, body, err := r.Next(); err == nil; typ, body, err = r.Next() {
		all = append(all, frame{typ, body})
	}
	return all
}

// join gives the frames correct checksums.
func join(all ...frame) []byte {
	file := bytes.NewBufferString(magic)
	for _, f := range all {
		_ = wire.WriteFrame(file, f.typ, f.body) // A buffer does not fail.
	}
	return file.Bytes()
}

func TestDeliberateChangesAreFound(t *testing.T) {
	_, file := sample(t, 6<<20, publicKey(t))
	_, other := sample(t, 32<<10, publicKey(t))
	f := split(file)
	header, key, first, second, end := f[0], f[1], f[2], f[3], f[4]
	if err := verifyWithKey(t, join(header, key, first, second, end)); err != nil {
		t.Fatal(err)
	}
	flipped := frame{frameDelta, slices.Clone(first.body)}
	flipped.body[100] ^= 1
	resized := frame{frameHeader, bytes.Replace(header.body, []byte("6291456"), []byte("7291456"), 1)}
	for name, frames := range map[string][]frame{
		"changed data":        {header, key, flipped, second, end},
		"changed header":      {resized, key, first, second, end},
		"reordered":           {header, key, second, first, end},
		"shortened":           {header, key, first, end},
		"another seed's data": {header, key, split(other)[2], second, end},
		"another seed's key":  append([]frame{header}, split(other)[1:]...),
		"no key":              {header, first, second, end},
	} {
		if err := verifyWithKey(t, join(frames...)); !errors.Is(err, redoubt.ErrCorrupt) && !errors.Is(err, secret.ErrWrongKey) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestEveryCutAndFlipIsFound(t *testing.T) { bothVersions(t, findsEveryCutAndFlip) }

func findsEveryCutAndFlip(t *testing.T, site secret.PublicKey) {
	_, file := sample(t, 32<<10, site)
	if err := verify(t, file); err != nil {
		t.Fatal(err)
	}
	for i := range file {
		flipped := slices.Clone(file)
		flipped[i] ^= 1 << (i % 8)
		if verify(t, flipped) == nil || verify(t, file[:i]) == nil {
			t.Errorf("byte %d", i)
		}
	}
}

// With a baseline a seed would be a recovery point.
func TestASeedHoldsNothingButContent(t *testing.T) {
	zero := func(lsn redoubt.LSN, d redoubt.DiskID, n uint64) func(*ship.Builder) error {
		return func(b *ship.Builder) error {
			return b.Add(&redoubt.Write{LSN: lsn, Kind: redoubt.KindZero, Disk: d, Extent: redoubt.Extent{Len: n}})
		}
	}
	for name, fill := range map[string]func(*ship.Builder) error{
		"sound": zero(1, 1, 512), "out of order": zero(2, 1, 512), "another disk": zero(1, 2, 512), "beyond the end": zero(1, 1, 1024),
		"baseline": func(b *ship.Builder) error { return b.Baseline(1, 1, 1) },
	} {
		b := ship.NewBuilder("g", 1, ship.NewCompressor(ship.CodecS2))
		if err := fill(b); err != nil {
			t.Fatal(err)
		}
		d, err := b.Finish()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Parse(d.Encoded(), 0, "g", []redoubt.Disk{{ID: 1, Size: 512}}); errors.Is(err, redoubt.ErrCorrupt) == (name == "sound") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func checkFuzzed(t *testing.T, file []byte) {
	expected := []error{nil, redoubt.ErrCorrupt, redoubt.ErrInvalid, redoubt.ErrVersion, secret.ErrWrongKey}
	for _, err := range []error{verify(t, file), verifyWithKey(t, file)} {
		if !slices.ContainsFunc(expected, func(want error) bool { return errors.Is(err, want) }) {
			t.Error(err)
		}
	}
}

func FuzzSeed(f *testing.F) {
	for _, site := range []secret.PublicKey{nil, publicKey(f)} {
		_, file := sample(f, 32<<10, site)
		f.Add(file)
	}
	f.Fuzz(checkFuzzed)
}

// The checksums of the frames would keep FuzzSeed from reaching the decryption.
func FuzzEncryptedFrames(f *testing.F) {
	_, file := sample(f, 32<<10, publicKey(f))
	all := split(file)
	f.Add(all[0].body, all[1].body, all[2].body, all[3].body)
	f.Fuzz(func(t *testing.T, header, key, delta, end []byte) {
		checkFuzzed(t, join(frame{frameHeader, header}, frame{frameKey, key}, frame{frameDelta, delta}, frame{frameEnd, end}))
	})
}
