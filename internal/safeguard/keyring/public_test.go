package keyring

import (
	"bytes"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

func TestLockedKeysOutlastARotation(t *testing.T) {
	withSite(t, func(s *testSite) {
		if public, err := s.add("early").start().PublicKey(); public != nil || err != nil {
			s.Fatalf("without a ring: %x, %v", public, err)
		}
		a, b, _, _ := s.encrypted()
		public, err := a.PublicKey()
		s.must(err)
		key := secret.NewKey()
		locked, err := public.Lock(key, "label")
		s.must(err)

		next := newIdentity(s)
		s.must(a.Rotate(s.Context(), nil, next.Recipient()))
		siteKey, err := Unwrap(next, a.Status().Pending)
		s.must(err)
		_, err = a.Verify(s.Context(), siteKey, next.Recipient().Public, func(secret.GroupKeys) error { return nil })
		s.must(err)
		s.settle()
		if newer, err := b.PublicKey(); err != nil || bytes.Equal(newer, public) {
			s.Errorf("the rotation has kept the public key: %v", err)
		}
		if got, err := b.Unlock(locked, "label"); err != nil || got != key {
			s.Errorf("another node got a wrong key: %v", err)
		}

		_, err = b.Unlock(locked, "another label")
		s.fails(err, secret.ErrWrongKey)
		otherSite, err := secret.NewKey().Public()
		s.must(err)
		foreign, err := otherSite.Lock(key, "label")
		s.must(err)
		for _, wrong := range [][]byte{foreign, locked[:20], nil} {
			_, err = b.Unlock(wrong, "label")
			s.fails(err, secret.ErrWrongKey)
		}
	})
}
