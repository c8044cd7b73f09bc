package jsonfile

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

var format = Format{"redoubt-test", 1}

// stored ends with the check value of CRC32C, which is the checksum of these nine digits.
const stored = "redoubt-test 1\n123456789\ne3069283\n"

func TestStoredForm(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	var got int
	if err := format.Read(vfs.OS, path, &got); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a file: %v", err)
	}
	if err := format.Write(vfs.OS, path, 123456789); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(path); string(b) != stored {
		t.Errorf("wrote %q, %v", b, err)
	}
	if err := format.Read(vfs.OS, path, &got); err != nil || got != 123456789 {
		t.Errorf("read %d, %v", got, err)
	}
}

func TestEveryFlippedBitIsDetected(t *testing.T) {
	for bit := range 8 * len(stored) {
		b := []byte(stored)
		b[bit/8] ^= 1 << (bit % 8)
		want := redoubt.ErrCorrupt
		if slices.Contains([]byte("359"), b[len(format.Name)+1]) {
			want = redoubt.ErrVersion
		}
		if err := format.Decode(b, new(int)); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", b, err, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(stored))
	f.Fuzz(func(t *testing.T, b []byte) {
		if format.Decode(b, new(any)) == nil && !bytes.Equal(b, format.frame(bytes.Split(b, []byte("\n"))[1])) {
			t.Fatalf("accepted %q", b)
		}
	})
}
