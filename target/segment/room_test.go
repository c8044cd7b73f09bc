package segment

import (
	"math/rand/v2"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestRoom(t *testing.T) {
	const MiB, GiB = 1 << 20, 1 << 30
	for what, c := range map[string]struct {
		free, size uint64
		want       string
	}{
		"the next file does not fit":         {256*MiB - 1, 8 * GiB, "none"},
		"it does, the fourth does not":       {256 * MiB, 8 * GiB, "low"},
		"the last before four files":         {GiB - 1, 8 * GiB, "low"},
		"four files fit":                     {GiB, 8 * GiB, ""},
		"less than a twentieth of much":      {5*GiB - 1, 100 * GiB, "low"},
		"a twentieth of much":                {5 * GiB, 100 * GiB, ""},
		"less than a twentieth of very much": {49 * GiB, 1000 * GiB, "low"},
		"nothing is left, whatever the size": {0, 1000 * GiB, "none"},
	} {
		l := &Log{o: Options{FileSize: 256 * MiB}}
		if got := l.Room(c.free, c.size).String(); got != c.want {
			t.Errorf("%s: %q, want %q", what, got, c.want)
		}
	}
}

func TestNeededIncludesAMissingSpare(t *testing.T) {
	l, err := Open(t.TempDir(), Options{FS: vfs.OS, FileSize: smallFile})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := l.Put(t.Context(), some(rand.New(rand.NewPCG(1, 0)))[0]); err != nil || l.Needed() != smallFile {
		t.Errorf("with the spare file, %d bytes are needed: %v", l.Needed(), err)
	}
	if err := l.Spare(); err != nil || l.Needed() != 2*smallFile {
		t.Errorf("without the spare file, %d bytes are needed: %v", l.Needed(), err)
	}
}
