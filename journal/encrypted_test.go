package journal

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// TestEncrypted repeats the tests of power cuts and failing disks on encrypted files, as exports use them.
func TestEncrypted(t *testing.T) {
	for seed := *crashFirst; seed < *crashFirst+max(1, *crashSeeds/6); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { crashLife(t, seed) })
	}
	t.Run("zeros ahead", TestPowerCutWithZerosAhead)
	t.Run("faults", func(t *testing.T) {
		for n := int64(1); faultRun(t, n, errDisk); n += 1 + n/5 {
		}
	})
}

var testKey = secret.NewKey()

// encryptedFor returns fs, with encryption if t is a part of TestEncrypted.
func encryptedFor(t testing.TB, fs vfs.FS) vfs.FS {
	if strings.HasPrefix(t.Name(), "TestEncrypted") {
		return cryptfs.New(fs, testKey)
	}
	return fs
}
