package export

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/timeline"
)

// TestEncrypted repeats other tests with encrypted files. Their setup recognises it by its name.
func TestEncrypted(t *testing.T) {
	t.Run("model", TestOverlayFollowsModel)
	t.Run("unsynced", TestOverlayForgetsWhatWasNotSynced)
	t.Run("crashes", TestHydrationUnderWritesAndCrashes)
	t.Run("damaged copy", TestDamagedCopyIsNeverServed)
	t.Run("eviction", TestReadsDuringEviction)
	t.Run("damaged production", TestDamagedProductionIsNotServed)
	t.Run("release", TestReleasesUnderWritesAndCrashes)
	t.Run("power cuts", TestPowerCutsAtRandom)
	t.Run("kept copy", TestKeptCopySuppliesOnlyCurrentData)
	t.Run("growth", TestOverlayGrows)
	t.Run("standby", TestStandbyLogHasWhatTheHistoryLacks)
	t.Run("unstored", TestUnstoredWritesAreKept)
}

func encrypted(t *testing.T) bool { return strings.HasPrefix(t.Name(), "TestEncrypted") }

var testKey = secret.NewKey()

// openOverlayFor opens or creates an overlay, with a key if the test is about encrypted files.
func openOverlayFor(t *testing.T, path string, base Base, size uint64) (*Overlay, error) {
	if encrypted(t) {
		return openOverlay(vfs.OS, path, base, size, true, nil, keyFor(t))
	}
	return openOverlay(vfs.OS, path, base, size, true, nil, fileKey{})
}

func keyFor(t *testing.T) fileKey {
	if encrypted(t) {
		return fileKey{&testKey}
	}
	return fileKey{}
}

// testKeys is a key ring that a test can rotate, and take away.
type testKeys struct {
	current atomic.Uint64 // 0 while encryption is off
	missing atomic.Bool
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
	return testKey.Derive(fmt.Sprint(group, uint64(id))), nil
}

// holds reports whether a file below dir contains b.
func holds(t *testing.T, dir string, b []byte) (found bool) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		found = found || bytes.Contains(content, b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func letters(letter byte) []byte { return bytes.Repeat([]byte{letter}, 64) }

func TestExportsKeepTheirKeys(t *testing.T) {
	s := newOneNode(t)
	var tests []*Instance
	for id := range 3 { // encryption is off, then on, and then the key is rotated
		s.keys.current.Store(uint64(id))
		in, err := s.m.Test(t.Context(), "g", timeline.PointSpec{}, Choices{})
		s.check(err)
		tests = append(tests, in)
		for _, in := range tests {
			s.write(in, uint64(id), byte('a'+id))
		}
	}
	if dirs := s.m.Unencrypted(); len(dirs) != 1 || dirs[0] != tests[0].dir {
		t.Errorf("the unencrypted exports are %v, want only %s", dirs, tests[0].dir)
	}
	s.stop()
	for id, in := range tests {
		spec, err := readSpec(in.dir)
		if s.check(err); (spec.Version > 1) != (id > 0) || id > 0 && spec.Encryption.KeyID != secret.KeyID(id) {
			t.Errorf("export %d has version %d and %+v", id, spec.Version, spec.Encryption)
		}
		if got := holds(t, in.dir, letters('c')); got != (id == 0) {
			t.Errorf("export %d holds plaintext: %t", id, got)
		}
	}
	s.start()
	for id, want := range []string{"abc", ".bc", "..c"} {
		in, err := s.m.awaitOpen(t.Context(), tests[id].ID)
		s.check(err)
		s.expect(in, want)
	}
}

func TestEncryptedExportsWaitForTheirKey(t *testing.T) {
	s := newOneNode(t)
	s.keys.missing.Store(true)
	if _, err := s.m.Test(t.Context(), "g", timeline.PointSpec{}, Choices{}); !errors.Is(err, secret.ErrNoKey) {
		t.Fatalf("a test failover without the key: %v", err)
	}
	s.keys.missing.Store(false)
	in, err := s.m.Failover(t.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	s.store(in, 0, 'a')
	s.m.idle(t.Context(), "g")
	s.stop()

	s.keys.missing.Store(true)
	s.cut.Store(true)
	s.start()
	s.until("a fault", func() bool { return strings.Contains(s.m.Fault(s.group()).Text, "key is not available") })
	if _, served := s.m.Production("g"); served || s.m.Fault(s.group()).Lost {
		t.Fatal("production is served without its key, or counts as lost")
	}
	s.keys.missing.Store(false)
	var p Production
	s.until("production", func() (ok bool) { p, ok = s.m.Production("g"); return ok })
	s.expect(p.Instance, "a.")
	s.write(p.Instance, 1, 'b')
	s.stop()

	// Production ends while the key is missing, and its directory loses the spec afterwards.
	s.keys.missing.Store(true)
	_, err = s.options.Node.Propose(t.Context(), catalog.CancelFailover{Group: "g", NewEpoch: 3})
	s.check(err)
	s.start()
	described := func(needsKey bool) func() bool {
		return func() bool { all := s.m.Unstored(); return len(all) == 1 && all[0].NeedsKey == needsKey }
	}
	s.until("a branch that needs the key", described(true))
	s.check(os.Remove(filepath.Join(s.m.Unstored()[0].Dir, specFile)))
	s.keys.missing.Store(false)
	s.until("a readable branch", described(false))
	tail, err := s.m.UnstoredTail(s.m.Unstored()[0])
	s.check(err)
	branch, err := s.m.TestBranch(t.Context(), "g", tail, false)
	s.check(err)
	s.expect(branch, "ab.")
}

func TestEncryptedProductionWithDamagedParameters(t *testing.T) {
	s := newOneNode(t)
	in := s.failOver()
	s.store(in, 0, 'a')
	stored := filepath.Join(journalPath(in.dir), cryptfs.ParamsFile)
	s.check(os.Truncate(stored, 30))
	s.expect(s.restart(), "a.")
	s.check(os.Remove(stored))
	s.expect(s.restart(), "a.")
	s.stop()

	right, wrong := in.Spec, in.Spec
	wrong.Encryption = &cryptfs.Params{Group: in.UUID, KeyID: 1, Salt: "another"}
	for _, damage := range []func() error{
		func() error { return writeSpec(in.dir, wrong) },
		func() error { return right.Encryption.Write(journalPath(in.dir)) }, // the two disagree
	} {
		s.check(damage())
		s.start()
		s.until("a fault", func() bool { return s.m.Fault(s.group()).Lost })
		s.stop()
	}
	s.check(writeSpec(in.dir, right))
	s.expect(s.restart(), "a.")
}

func TestEncryptedExportCanBeDecrypted(t *testing.T) {
	s := newOneNode(t)
	in := s.failOver()
	s.store(in, 0, 'a')
	s.store(in, 2, 'c')
	s.stop()
	plain := filepath.Join(t.TempDir(), "plain")
	s.check(Decrypt(t.Context(), in.dir, plain, &s.keys))
	if r, err := journal.Verify(journalPath(plain)); err != nil || r.Last != in.Point.LSN+2 {
		t.Errorf("got %+v, %v", r, err)
	}
	if err := Decrypt(t.Context(), in.dir, plain, &s.keys); !errors.Is(err, fs.ErrExist) || !holds(t, plain, letters('c')) {
		t.Errorf("decrypting into an existing directory: %v", err)
	}
	if err := Decrypt(t.Context(), plain, plain+"2", &s.keys); !errors.Is(err, redoubt.ErrInvalid) {
		t.Errorf("decrypting an unencrypted export: %v", err)
	}
	s.check(errors.Join(os.RemoveAll(in.dir), os.Rename(plain, in.dir)))
	s.keys.missing.Store(true)
	s.expect(s.restart(), "a.c.")
}

func TestEncryptedCopyHidesItsChecksums(t *testing.T) {
	r := newRigOn(t, vfs.OS, t.TempDir(), seeded.Rand(t), 64<<10)
	_, _ = rand.Read(r.base.b) // never fails
	r.settle()
	var sums []byte
	for i := range 4 {
		sums = binary.LittleEndian.AppendUint32(sums, redoubt.Checksum(blockOf(r.base.b, i)))
	}
	if dir := filepath.Dir(r.path); r.o.bytesAt(copied) != 64<<10 || holds(t, dir, sums) || holds(t, dir, r.base.b[:32]) {
		t.Error("the disk was not copied, or its content or checksums are stored unencrypted")
	}
}
