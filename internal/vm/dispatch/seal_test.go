package dispatch

import (
	"bytes"
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// oneKey is a key ring with a single key. The ID 0 turns encryption off.
type oneKey struct {
	id  secret.KeyID
	key secret.Key
}

func (k oneKey) CurrentKey(string) (secret.KeyID, secret.Key, error) { return k.id, k.key, nil }

func (k oneKey) Key(_ string, id secret.KeyID) (secret.Key, error) {
	if id != k.id {
		return secret.Key{}, secret.ErrNoKey
	}
	return k.key, nil
}

func TestScreenshotsAreSealed(t *testing.T) {
	png, on := []byte("\x89PNG what the screen shows"), oneKey{7, secret.NewKey()}
	for _, keys := range []oneKey{{}, on} {
		stored, err := sealScreenshot(keys, "uuid", "uuid/check", png)
		if err != nil || bytes.Contains(stored, png) != (keys.id == 0) {
			t.Fatalf("key %d: stored %q, %v", keys.id, stored, err)
		}
		if got, err := openScreenshot(on, "uuid", "uuid/check", stored); err != nil || !bytes.Equal(got, png) {
			t.Errorf("key %d: got %q, %v", keys.id, got, err)
		}
		if _, err := openScreenshot(oneKey{8, on.key}, "uuid", "uuid/check", stored); keys.id != 0 && !errors.Is(err, secret.ErrNoKey) {
			t.Errorf("without the key: %v", err)
		}
	}
}
