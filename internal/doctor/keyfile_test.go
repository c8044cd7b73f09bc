package doctor

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func TestKeysNearTheDataAreReported(t *testing.T) {
	c := &config.Config{Identity: t.TempDir(), DataDir: t.TempDir(), Target: &config.Target{}}
	original, moved := filepath.Join(c.Identity, keyring.FileName), filepath.Join(t.TempDir(), "key")
	for _, path := range []string{original, moved} {
		if _, err := keyring.CreateKeyFile(path); err != nil {
			t.Fatal(err)
		}
	}
	want := func(what string, notes, warnings int) {
		t.Helper()
		if got := KeyFiles(c); got.Count(Note) != notes || got.Count(Warning) != warnings {
			t.Errorf("%s: got %v, want %d notes and %d warnings", what, got, notes, warnings)
		}
	}
	want("the default", 1, 0)
	c.Target.KeyFile = moved
	want("moved within the device", 0, 2)
	c.DataDir = "/proc/self/ns" // another file system, without files that can hold a key
	want("the original is left", 0, 1)
	if err := os.WriteFile(original, []byte("not a key"), 0o600); err != nil {
		t.Fatal(err)
	}
	want("moved completely", 0, 0)
}
