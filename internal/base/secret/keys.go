package secret

import (
	"encoding/binary"
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// ErrNoKey means that this node lacks the key for some data. The data is not damaged, so the error
// wraps redoubt.ErrUnavailable and never redoubt.ErrCorrupt.
var ErrNoKey = fmt.Errorf("the encryption key is missing: %w", redoubt.ErrUnavailable)

// A KeyID names one generation of a site's keys, and is stored with the data that it encrypts.
// Zero stands for unencrypted data.
type KeyID uint64

// ID returns the identifier of k, which is never zero. It is derived from k, so a site that was
// restored from a backup cannot give one identifier to two keys.
func (k Key) ID() KeyID {
	d := k.Derive("key identifier")
	return KeyID(binary.LittleEndian.Uint64(d[:]) | 1)
}

func (id KeyID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// GroupKeys supplies the keys of protection groups, which are identified by their UUIDs. Callers
// derive their own key for each purpose.
type GroupKeys interface {
	// CurrentKey returns the key for new data. The identifier is the same for all groups, and is
	// zero if new data is not to be encrypted. After an error, nothing may be written.
	CurrentKey(group string) (KeyID, Key, error)
	// Key returns the key of any generation, or ErrNoKey.
	Key(group string, id KeyID) (Key, error)
}
