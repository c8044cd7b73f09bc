package keyring

import (
	"crypto/fips140"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// The mode can only be chosen at the start of a process, so the test runs itself.
func TestFIPSModeDoesNotBlameTheKey(t *testing.T) {
	if fips140.Enforced() {
		_, err := ReadKeyFile(FileName)
		reported, _ := errors.AsType[*redoubt.Error](Options{}.keyFileError(err))
		if !errors.Is(err, secret.ErrFIPS) || reported.Hint != secret.FIPSHint {
			t.Errorf("reading a key: %v, with the hint %q", err, reported.Hint)
		}
		if _, err := CreateKeyFile("new.key"); !errors.Is(err, secret.ErrFIPS) {
			t.Errorf("creating a key: %v", err)
		}
		return
	}
	self := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
	self.Dir, self.Env = t.TempDir(), append(os.Environ(), "GODEBUG=fips140=only")
	if _, err := CreateKeyFile(filepath.Join(self.Dir, FileName)); err != nil {
		t.Fatal(err)
	}
	if out, err := self.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
