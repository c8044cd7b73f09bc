package compare

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// One host does not take the places of the others.
func TestPlacesOfOneHost(t *testing.T) {
	s := NewServer(nil, nil)
	a, b := pki.Identity{Role: pki.RoleSource, Name: "a"}, pki.Identity{Role: pki.RoleSource, Name: "b"}
	var release func()
	for range maxPerPeer {
		var err error
		if release, err = s.admit(a); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.admit(a); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("one more: %v", err)
	}
	if _, err := s.admit(b); err != nil {
		t.Errorf("another host: %v", err)
	}
	release()
	if _, err := s.admit(a); err != nil {
		t.Errorf("after one has gone: %v", err)
	}
}
