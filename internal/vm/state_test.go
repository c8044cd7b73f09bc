package vm

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestStateStaysInItsOwnFiles(t *testing.T) {
	dir, other := t.TempDir(), filepath.Join(t.TempDir(), "other")
	p := StatePaths{NVRAM: filepath.Join(dir, "vars"), TPM: filepath.Join(dir, "swtpm", "uuid")}
	if s, err := p.Load(); err != nil || !s.Equal(State{}) {
		t.Fatalf("before the first start: %v, %v", s, err)
	}
	must(t, os.WriteFile(other, []byte("other"), 0o600))
	must(t, os.Symlink(other, p.NVRAM))
	if _, err := p.Load(); err == nil {
		t.Error("a link out of the folder was read")
	}
	want := sample(1, 1).State
	must(t, p.Store(want))
	if text, _ := os.ReadFile(other); string(text) != "other" {
		t.Error("a link out of the folder was written")
	}
	for _, at := range []int{15, 79} { // backing file, external data file
		qcow2 := pad([]byte("QFI\xfb"))
		qcow2[at] = 4
		if err := p.Store(State{NVRAM: qcow2}); !errors.Is(err, redoubt.ErrInvalid) {
			t.Errorf("an image that names another file: %v", err)
		}
	}
	if s, err := p.Load(); err != nil || !s.Equal(want) {
		t.Errorf("it reads back as another: %v", err)
	}
}
