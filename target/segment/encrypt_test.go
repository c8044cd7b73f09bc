package segment

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// testKeys has the generations 1 to current.
type testKeys struct {
	root    secret.Key
	current atomic.Uint64
	missing atomic.Bool
}

func newTestKeys(current uint64) *testKeys {
	k := &testKeys{root: secret.NewKey()}
	k.current.Store(current)
	return k
}

func (k *testKeys) CurrentKey(group string) (secret.KeyID, secret.Key, error) {
	id := secret.KeyID(k.current.Load())
	key, err := k.Key(group, id)
	return id, key, err
}

func (k *testKeys) Key(group string, id secret.KeyID) (secret.Key, error) {
	if k.missing.Load() {
		return secret.Key{}, secret.ErrNoKey
	}
	return k.root.Derive(id.String() + group), nil
}

const marker = "secret marker. "

func markedShard(ordinal uint64, size int) *Shard {
	data := bytes.Repeat([]byte(marker), size/len(marker)+1)[:size]
	return &Shard{ID: ID{Group: "g", UUID: "u", Epoch: 1, Ordinal: ordinal}, K: 1, Size: uint32(size), Head: []byte("head: " + marker), Data: data}
}

func openWithKeys(t testing.TB, dir string, keys secret.GroupKeys, shards ...*Shard) *Log {
	t.Helper()
	l, err := Open(dir, Options{FS: vfs.OS, FileSize: 2 << 20, Keys: keys})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	for _, s := range shards {
		if err := l.Put(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

func storedBytes(t testing.TB, dir string) (all []byte) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(dir, "*.shards"))
	for _, name := range names {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, b...)
	}
	return all
}

func checkReadable(t *testing.T, l *Log, shards ...*Shard) {
	t.Helper()
	for _, s := range shards {
		n := uint32(len(s.Data))
		if head, err := l.ReadHead(s.ID); err != nil || !bytes.Equal(head, s.Head) {
			t.Fatalf("head of %v: %q, %v", s.ID, head, err)
		}
		for _, r := range [][2]uint32{{0, n}, {n / 2, n - n/2}, {n / 3, min(n/3, 5)}} {
			p, err := l.ReadPartOf(s.ID, redoubt.Checksum(s.Data), r[0], r[1])
			if err != nil || !bytes.Equal(p.Data, s.Data[r[0]:r[0]+r[1]]) {
				t.Fatalf("range %v of %v: %v", r, s.ID, err)
			}
		}
	}
}

func TestEncryptedShardsAreReadableAndHidden(t *testing.T) {
	dir, keys := t.TempDir(), newTestKeys(1)
	shards := []*Shard{markedShard(0, 0), markedShard(1, 100), markedShard(2, 3*chunkSize+7), markedShard(3, 700<<10)}
	l := openWithKeys(t, dir, keys, append(shards, shards[2])...) // storing a shard again changes nothing
	checkReadable(t, l, shards...)
	other := markedShard(1, 100)
	other.Data[0]++
	if err := l.Put(t.Context(), other); !errors.Is(err, redoubt.ErrExists) {
		t.Errorf("other content under the same ID: %v", err)
	}
	stored := storedBytes(t, dir)
	if bytes.Contains(stored, []byte(marker)) {
		t.Error("the files contain plaintext")
	}
	if bytes.Contains(stored, append(binary.LittleEndian.AppendUint32(nil, chunkSum(shards[2].ID.bind(), 0, shards[2].Data[:chunkSize])),
		binary.LittleEndian.AppendUint32(nil, chunkSum(shards[2].ID.bind(), 1, shards[2].Data[chunkSize:2*chunkSize]))...)) {
		t.Error("the files contain checksums of the plaintext")
	}

	// The copy is unsealed, as after a crash, and is recovered and verified without a key.
	crashed := t.TempDir()
	if err := os.CopyFS(crashed, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	if r, err := Verify(vfs.OS, crashed); err != nil || r.Shards != len(shards) || len(r.Damage) > 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	keys.missing.Store(true)
	l = openWithKeys(t, crashed, keys)
	if err := l.Scrub(shards[3].ID); err != nil {
		t.Errorf("scrub without a key: %v", err)
	}
	_, readErr := l.ReadRange(shards[1].ID, 0, 1)
	_, rekeyErr := l.Rekey(t.Context(), func(int64) {})
	for _, err := range []error{readErr, rekeyErr, l.Put(t.Context(), shards[1]), l.Put(t.Context(), markedShard(9, 1))} {
		if !errors.Is(err, secret.ErrNoKey) || errors.Is(err, redoubt.ErrCorrupt) {
			t.Errorf("without a key: %v", err)
		}
	}
	keys.missing.Store(false)
	checkReadable(t, l, shards...)
	if n, err := l.Decrypts(keys, 8); n != 1 || err != nil {
		t.Errorf("the right keys decrypt %d shards: %v", n, err)
	}
	if _, err := l.Decrypts(newTestKeys(1), 8); !errors.Is(err, secret.ErrWrongKey) {
		t.Errorf("with other keys: %v", err)
	}
}

// newestKeyOnly lacks all older generations.
type newestKeyOnly struct{ *testKeys }

func (newestKeyOnly) Key(string, secret.KeyID) (secret.Key, error) {
	return secret.Key{}, secret.ErrNoKey
}

func TestShardWhoseKeyIsMissingIsNotReplaced(t *testing.T) {
	dir, keys, stored := t.TempDir(), newTestKeys(1), markedShard(0, 100)
	if err := openWithKeys(t, dir, keys, stored).Close(); err != nil {
		t.Fatal(err)
	}
	keys.current.Store(2)
	l := openWithKeys(t, dir, newestKeyOnly{keys})
	if err := errors.Join(l.Put(t.Context(), markedShard(0, 200)), l.Close()); !errors.Is(err, secret.ErrNoKey) {
		t.Errorf("got %v, want a missing key", err)
	}
	checkReadable(t, openWithKeys(t, dir, keys), stored)
}

// The record is decrypted as the format's page describes it, with nothing but the standard library.
func TestEncryptedRecordsUseStandardCTRAndFreshIVs(t *testing.T) {
	keys, s, ivs := newTestKeys(7), markedShard(1, 2*chunkSize), map[string]bool{}
	for range 2 {
		dir := t.TempDir()
		openWithKeys(t, dir, keys, s)
		record := storedBytes(t, dir)[sector:]
		added := record[fixedLen+len("gu")+2*4:]
		group, _ := keys.Key("u", secret.KeyID(binary.LittleEndian.Uint64(added)))
		key, iv := group.Derive("shard log"), added[8:24]
		block, _ := aes.NewCipher(key[:])
		data := record[int(binary.LittleEndian.Uint32(record[12:]))+len(s.Head):][:len(s.Data)]
		if cipher.NewCTR(block, iv).XORKeyStream(data, data); !bytes.Equal(data, s.Data) || ivs[string(iv)] {
			t.Fatalf("wrong plaintext, or the IV %x was used again", iv)
		}
		ivs[string(iv)] = true
	}
}

// The hashes are of key streams that version 0.3.0 produced. The cases have odd lengths, start within
// a batch of blocks, and make the counter carry into its upper half or wrap around.
func TestKeyStreamIsThatOfStoredRecords(t *testing.T) {
	for _, c := range []struct {
		iv     string
		at     uint64
		length int
		want   string
	}{
		{"000102030405060708090a0b0c0d0e0f", 0, 4096, "01f64917ad9e6e6efafe7c2bb5bcce2b"},
		{"000102030405060708090a0b0c0d0e0f", 4112, 600001, "4515a54b95a9a497c7fee52d24379411"},
		{"000102030405060708090a0b0c0d0e0f", headAt, 37, "e65385c7e432204825a349033adf1126"},
		{"000102030405060708090a0b0c0d0e0f", sumsAt, 12, "9e5befcef95fbcb16122adb735ccd7fa"},
		{"0001020304050607fffffffffffffff0", 48, 1001, "dca41374cf29bf5626292ec53c706c47"},
		{"0001020304050607ffffffffffffff00", headAt, 513, "0bbae5450d15ea79caa2d63a0ea45040"},
		{"fffffffffffffffffffffffffffffffd", 16, 300, "a155385a4420b74fcbb599388ce3d54f"},
	} {
		iv, _ := hex.DecodeString(c.iv) // a wrong one has the wrong length
		e := encryption{Key: 1, IV: [16]byte(iv), block: secret.Key([]byte("0123456789abcdef0123456789abcdef")).Block()}
		b := make([]byte, c.length)
		e.decrypt(b, c.at)
		if sum := sha256.Sum256(b); hex.EncodeToString(sum[:16]) != c.want {
			t.Errorf("IV %s at %d: the key stream has changed", c.iv, c.at)
		}
	}
}

func BenchmarkCTR(b *testing.B) {
	e, data := encryption{Key: 1, block: secret.NewKey().Block()}, make([]byte, piece)
	b.SetBytes(piece)
	for b.Loop() {
		e.decrypt(data, dataAt)
	}
}

func TestDamageToEncryptedRecordsIsFound(t *testing.T) {
	dir, keys, s := t.TempDir(), newTestKeys(1), markedShard(1, 600)
	l := openWithKeys(t, dir, keys, s)
	p, _, _ := l.find(s.ID)
	f, b := l.files[p.file], make([]byte, 1)
	flip := func(at int64) {
		_, err := f.ReadAt(b, at)
		b[0] ^= 1
		if _, werr := f.WriteAt(b, at); err != nil || werr != nil {
			t.Fatal(err, werr)
		}
	}
	for at := p.off; at < p.off+int64(p.headerLen+p.headLen+p.shardLen); at++ {
		flip(at)
		l.headers.Remove(p)
		if read, scrub := l.Check(s.ID), l.Scrub(s.ID); !errors.Is(read, redoubt.ErrCorrupt) || !errors.Is(scrub, redoubt.ErrCorrupt) {
			t.Fatalf("byte %d: read: %v; scrub: %v", at-p.off, read, scrub)
		}
		flip(at)
	}
}

func TestRekeyRewritesUnencryptedAndOlderFiles(t *testing.T) {
	dir, keys := t.TempDir(), newTestKeys(0)
	shards, deleted := []*Shard{markedShard(1, 900<<10), markedShard(2, 900<<10), markedShard(3, 900<<10)}, markedShard(0, 100)
	l := openWithKeys(t, dir, keys, append([]*Shard{deleted}, shards...)...)
	if err := l.Delete(t.Context(), deleted.ID); err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(storedBytes(t, dir), []byte(marker)) {
		t.Fatal("the unencrypted files lack the marker")
	}
	for generation := range secret.KeyID(3) {
		keys.current.Add(1)
		if u := l.KeyUsage(generation + 1); u.Current != 0 || u.Older+u.Unencrypted < 2700<<10 || (u.Unencrypted > 0) != (generation == 0) {
			t.Fatalf("before: %+v", u)
		}
		for found, err := true, error(nil); found; {
			if found, err = l.Rekey(t.Context(), func(int64) {}); err != nil {
				t.Fatal(err)
			}
			if generation == 1 { // restarts do not lose the progress
				if err := l.Close(); err != nil {
					t.Fatal(err)
				}
				l = openWithKeys(t, dir, keys)
			}
		}
		if u := l.KeyUsage(generation + 1); u.Current < 2700<<10 || u.Older+u.Unencrypted != 0 || bytes.Contains(storedBytes(t, dir), []byte(marker)) {
			t.Fatalf("after: %+v, or plaintext is left", u)
		}
		checkReadable(t, l, shards...)
		if has, _ := l.Has(deleted.ID); has {
			t.Fatal("a deleted shard is back")
		}
	}
}

func FuzzEncryptedHeader(f *testing.F) {
	keys := newTestKeys(1)
	r, err := (&Log{o: Options{Keys: keys}}).newRequest(markedShard(1, 5000))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(r.h.encode()[:r.h.Len-4])
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := decodeHeader(binary.LittleEndian.AppendUint32(b, redoubt.Checksum(b))); err == nil {
			if err := h.unlock(keys); err != nil {
				t.Fatal(err)
			}
			h.sum()
		}
	})
}

func BenchmarkEncryptShard(b *testing.B) {
	s := markedShard(1, 2<<20)
	for name, keys := range map[string]secret.GroupKeys{"plain": nil, "encrypted": newTestKeys(1)} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(s.Data)))
			for l := (&Log{o: Options{Keys: keys}}); b.Loop(); {
				r, _ := l.newRequest(s)
				r.free()
			}
		})
	}
}
