package secret

import (
	"crypto/ecdh"
	"crypto/hpke"
	"encoding/binary"
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// A PublicKey lets a host send a key to the holders of a Key, without being able to read what others
// have sent. It is the KeyID, followed by an X25519 public key.
type PublicKey []byte

const keyIDSize = 8

var kem = hpke.DHKEM(ecdh.X25519())

func (k Key) privateKey() (hpke.PrivateKey, error) {
	material := k.Derive("public key")
	return kem.DeriveKeyPair(material[:])
}

// Public returns the public key that belongs to k.
func (k Key) Public() (PublicKey, error) {
	private, err := k.privateKey()
	if err != nil {
		return nil, err
	}
	return append(binary.LittleEndian.AppendUint64(nil, uint64(k.ID())), private.PublicKey().Bytes()...), nil
}

// Lock encrypts a key with HPKE (RFC 9180). The label is authenticated but not stored: Unlock needs
// the same one.
func (p PublicKey) Lock(k Key, label string) ([]byte, error) {
	public, err := kem.NewPublicKey(p[min(keyIDSize, len(p)):])
	if err != nil {
		return nil, fmt.Errorf("cannot use the site's public key (%v): %w", err, redoubt.ErrInvalid)
	}
	sealed, err := hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(label), k[:])
	if err != nil {
		return nil, err
	}
	return append(p[:keyIDSize:keyIDSize], sealed...), nil
}

// LockedFor returns the identifier of the key that unlocks a result of Lock, or zero if that is truncated.
func LockedFor(locked []byte) KeyID {
	if len(locked) < keyIDSize {
		return 0
	}
	return KeyID(binary.LittleEndian.Uint64(locked))
}

// Unlock decrypts what was locked with k's public key, or returns ErrWrongKey.
func (k Key) Unlock(locked []byte, label string) (Key, error) {
	private, err := k.privateKey()
	if err != nil {
		return Key{}, err
	}
	if LockedFor(locked) != k.ID() {
		return Key{}, ErrWrongKey
	}
	b, err := hpke.Open(private, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(label), locked[keyIDSize:])
	if err != nil || len(b) != len(Key{}) {
		return Key{}, ErrWrongKey
	}
	return Key(b), nil
}
