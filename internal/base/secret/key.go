// Package secret has the keys that protect stored data, and wraps them with age.
package secret

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// ErrWrongKey means that data was encrypted with another key, or was altered. It wraps redoubt.ErrDenied.
var ErrWrongKey = fmt.Errorf("wrong key: %w", redoubt.ErrDenied)

// A Key is a symmetric key. Derive a separate key from it for each purpose.
type Key [32]byte

// NewKey returns a random key.
func NewKey() (k Key) {
	_, _ = rand.Read(k[:]) // never fails
	return k
}

// Format keeps the key out of logs and error messages.
func (Key) Format(f fmt.State, _ rune) { fmt.Fprint(f, "[secret]") }

// Derive returns an independent key for a purpose, using HKDF-SHA-256.
func (k Key) Derive(purpose string) Key { return derive(k[:], purpose) }

func derive(secret []byte, purpose string) Key {
	b, err := hkdf.Key(sha256.New, secret, nil, "redoubt "+purpose, len(Key{}))
	if err != nil {
		panic(err) // only for lengths that SHA-256 cannot produce
	}
	return Key(b)
}

// Block returns AES-256 with this key.
func (k Key) Block() cipher.Block {
	b, err := aes.NewCipher(k[:])
	if err != nil {
		panic(err) // only for other key sizes
	}
	return b
}

func (k Key) aead() cipher.AEAD {
	a, err := cipher.NewGCMWithRandomNonce(k.Block())
	if err != nil {
		panic(err) // only for other ciphers
	}
	return a
}

// Seal encrypts a message with AES-256-GCM and a random nonce, so one key may seal at most 2^32
// messages. The label is authenticated but not stored: Open needs the same one.
func (k Key) Seal(message []byte, label string) []byte {
	return k.aead().Seal(nil, nil, message, []byte(label))
}

// Open decrypts the result of Seal, or returns ErrWrongKey.
func (k Key) Open(sealed []byte, label string) ([]byte, error) {
	message, err := k.aead().Open(nil, nil, sealed, []byte(label))
	if err != nil {
		return nil, ErrWrongKey
	}
	return message, nil
}
