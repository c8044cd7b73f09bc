package index

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// generations holds the keys with these identifiers. The last is the current one.
type generations []secret.KeyID

func (g generations) CurrentKey(group string) (secret.KeyID, secret.Key, error) {
	key, err := g.Key(group, g[len(g)-1])
	return g[len(g)-1], key, err
}

func (g generations) Key(group string, id secret.KeyID) (secret.Key, error) {
	if id < g[0] {
		return secret.Key{}, secret.ErrNoKey
	}
	return secret.Key{byte(id)}.Derive(group), nil
}

// An index goes from no key through two generations. All its writes have the same content.
func TestChecksumsOfWritesAreMasked(t *testing.T) {
	const crc, segments, writes = 0x9a3c71e5, 16, 200
	s, dir := Series{"g", "u", 1}, t.TempDir()
	h := &heads{m: map[headKey][]Entry{}}
	for i := range uint64(segments * writes) {
		k := headKey{s, i / writes}
		h.m[k] = append(h.m[k], Entry{LSN: redoubt.LSN(i + 1), Disk: 1, Extent: redoubt.Extent{Off: i * 512, Len: 512}, CRC: crc})
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	use := func(keys secret.GroupKeys, rewrites int) error {
		x, err := Open(dir, Options{FS: vfs.OS, Heads: h, Keys: keys})
		must(err)
		defer func() { must(x.Close()) }()
		x.Add(s, segments)
		settle(t, x)
		for range rewrites {
			must(x.reclaim(&lane{x: x}))
		}
		prefix, err := x.Prefix(t.Context(), []Span{{Series: s, Full: segments}})
		must(err)
		pieces, err := prefix.Lookup(t.Context(), 1, redoubt.Extent{Len: segments * writes * 512})
		if err == nil && len(pieces) != segments*writes {
			t.Fatalf("the lookup found %d writes", len(pieces))
		}
		for _, p := range pieces {
			if p.Ref.CRC != crc {
				t.Fatalf("with the keys %v, %v has the checksum %x", keys, p.Extent, p.Ref.CRC)
			}
		}
		return err
	}
	visible := func() (n int) {
		names, err := filepath.Glob(filepath.Join(dir, "*"))
		must(err)
		for _, name := range names {
			b, err := os.ReadFile(name)
			must(err)
			n += bytes.Count(b, binary.LittleEndian.AppendUint32(nil, crc))
		}
		return n
	}

	must(use(nil, 0))
	clear(h.m) // from here on, no run can be rebuilt
	must(use(generations{1}, 0))
	if n := visible(); n < segments*writes {
		t.Fatalf("only %d checksums are visible before the rewrite", n)
	}
	must(use(generations{1}, 2))
	if n := visible(); n > 1 { // one can be chance
		t.Errorf("%d checksums are still visible", n)
	}
	if report, err := Verify(vfs.OS, dir); err != nil || len(report.Damage) > 0 || report.Runs == 0 {
		t.Errorf("verification without a key: %+v, %v", report, err)
	}
	if err := use(generations{3}, 0); !errors.Is(err, secret.ErrNoKey) {
		t.Errorf("a lookup without the key: %v", err)
	}
	must(use(generations{1, 3}, 2))
	must(use(generations{3}, 0))
}
