package pki

import (
	"errors"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestASignatureOutlastsItsCertificateByTheGrace(t *testing.T) {
	holder := func() *Credentials {
		ca, dir := t.TempDir(), t.TempDir()
		made := errors.Join(InitCA(ca, "test", 100*time.Hour), Issue(ca, dir, Identity{Role: RoleSource, Name: "web1"}, nil, time.Hour))
		c, err := Load(dir)
		if err != nil {
			t.Fatal(made, err)
		}
		return c
	}
	c := holder()
	s, err := c.Sign("test", []byte("text"))
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string, by *Credentials, text string, after time.Duration, want error) {
		by.Now = func() time.Time { return time.Now().Add(after) }
		if _, err := by.Verify("test", []byte(text), s, 10*time.Hour); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", what, err, want)
		}
	}
	check("valid", c, "text", 0, nil)
	check("ended lately", c, "text", 5*time.Hour, nil)
	check("ended long ago", c, "text", 20*time.Hour, redoubt.ErrDenied)
	check("changed", c, "next", 0, redoubt.ErrDenied)
	check("another site", holder(), "text", 0, redoubt.ErrDenied)
	c.trust.Store(&Trust{Serial: 1, Revoked: map[string]Fingerprint{"source/web1": ""}})
	check("revoked", c, "text", 0, redoubt.ErrDenied)
}
