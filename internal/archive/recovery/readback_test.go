package recovery

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestReadingBackFindsChanges(t *testing.T) {
	const size = 8<<20 + sectorSize
	data := append(bytes.Repeat([]byte{7}, 2<<20), make([]byte, sectorSize)...)
	for _, c := range []struct {
		name string
		flip int64
		want error
	}{
		{"beyond the disk", size, nil},
		{"in data", 2 << 20, redoubt.ErrCorrupt},
		{"in a hole", 5 << 20, redoubt.ErrCorrupt},
		{"in the last sector", size - 1, redoubt.ErrCorrupt},
	} {
		f, err := os.Create(filepath.Join(t.TempDir(), "image"))
		if err != nil {
			t.Fatal(err)
		}
		sum := newContentSum(true)
		sum.add(1<<20, data)
		_, dataErr := f.WriteAt(data, 1<<20)
		_, flipErr := f.WriteAt([]byte{1}, c.flip)
		if err := errors.Join(dataErr, flipErr, f.Truncate(2*size), f.Close()); err != nil {
			t.Fatal(err)
		}
		if err := sum.check(t.Context(), f.Name(), size); !errors.Is(err, c.want) {
			t.Errorf("a change %s: got %v, want %v", c.name, err, c.want)
		}
	}
}
