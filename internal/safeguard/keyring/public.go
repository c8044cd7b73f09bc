package keyring

import (
	"errors"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// PublicKey returns the public key of the newest site key, or nil if the site has no ring.
func (r *Ring) PublicKey() (secret.PublicKey, error) {
	if _, _, err := r.CurrentKey(""); err != nil { // A new site or node is about to get its keys.
		return nil, err
	}
	s := r.current()
	o, err := s.usable()
	if errors.Is(err, ErrNoRecoveryKey) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return o.secrets.Keys[len(o.IDs)-1].Public()
}

// Unlock decrypts a key that was locked with any result of PublicKey, also before a rotation. It
// returns secret.ErrWrongKey if the key was locked for another site, or has been altered.
func (r *Ring) Unlock(locked []byte, label string) (secret.Key, error) {
	s, id := r.current(), secret.LockedFor(locked)
	if !s.newestRing().lists(id) {
		return secret.Key{}, secret.ErrWrongKey
	}
	key, err := s.held.siteKey(id)
	if err != nil {
		return secret.Key{}, err
	}
	return key.Unlock(locked, label)
}
