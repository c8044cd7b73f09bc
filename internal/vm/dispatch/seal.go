package dispatch

import (
	"bytes"
	"encoding/binary"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// A screenshot shows what is on a disk, so that of an encrypted group is stored as sealedMagic, the
// ID of the group's key (8 bytes, little-endian), and the sealed PNG.
const sealedMagic = "RDBTSCR1"

// sealScreenshot returns what is stored under a name. keys may be nil.
func sealScreenshot(keys secret.GroupKeys, groupUUID, name string, png []byte) ([]byte, error) {
	if keys == nil {
		return png, nil
	}
	id, key, err := keys.CurrentKey(groupUUID)
	if err != nil {
		return nil, err
	}
	if id == 0 {
		return png, nil
	}
	return append(binary.LittleEndian.AppendUint64([]byte(sealedMagic), uint64(id)), key.Derive("screenshot").Seal(png, name)...), nil
}

// openScreenshot reverses sealScreenshot.
func openScreenshot(keys secret.GroupKeys, groupUUID, name string, stored []byte) ([]byte, error) {
	sealed, ok := bytes.CutPrefix(stored, []byte(sealedMagic))
	if !ok || len(sealed) < 8 {
		return stored, nil
	}
	if keys == nil {
		return nil, secret.ErrNoKey
	}
	key, err := keys.Key(groupUUID, secret.KeyID(binary.LittleEndian.Uint64(sealed)))
	if err != nil {
		return nil, err
	}
	return key.Derive("screenshot").Open(sealed[8:], name)
}
