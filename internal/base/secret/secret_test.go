package secret

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func newIdentity(t testing.TB) Identity {
	t.Helper()
	id, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestOpenNeedsTheKeyAndTheLabel(t *testing.T) {
	k := NewKey()
	sealed := k.Seal([]byte("message"), "label")
	if got, err := k.Open(sealed, "label"); err != nil || string(got) != "message" || bytes.Contains(sealed, got) {
		t.Fatalf("got %q, %v from %q", got, err, sealed)
	}
	if _, err := k.Open(sealed, "other"); !errors.Is(err, ErrWrongKey) {
		t.Errorf("with another label: %v", err)
	}
	if _, err := k.Derive("other").Open(sealed, "label"); !errors.Is(err, ErrWrongKey) {
		t.Errorf("with another key: %v", err)
	}
}

func TestUnwrapRefusesOtherAndForgedKeys(t *testing.T) {
	id, k := newIdentity(t), NewKey()
	wrapped, err := id.Recipient().Wrap(k)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := id.Unwrap(wrapped); err != nil || got != k {
		t.Errorf("did not get the key back: %v", err)
	}
	if _, err := newIdentity(t).Unwrap(wrapped); !errors.Is(err, ErrWrongKey) {
		t.Errorf("with another identity: %v", err)
	}
	forged, err := Recipient{Public: id.Recipient().Public}.Wrap(k)
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string][]byte{"forged": forged, "truncated": wrapped[:len(wrapped)-1], "empty": nil} {
		if _, err := id.Unwrap(b); !errors.Is(err, redoubt.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestParseIdentityReadsKeysAsPeopleSaveThem(t *testing.T) {
	id := newIdentity(t)
	key := id.Text()
	for _, text := range []string{
		key, strings.ToLower(key), "\ufeff# created today\r\n" + key + "\r\nKeep this page.\r\n", key + "\n" + key,
		key[:30] + " \n  " + key[30:], "\xff\xfe" + strings.Join(strings.Split(key, ""), "\x00") + "\x00",
	} {
		if got, err := ParseIdentity([]byte(text)); err != nil || got.Text() != key {
			t.Errorf("%q: %v", text, err)
		}
	}
	for text, want := range map[string]string{
		"": "no complete key", key[:70]: "no complete key", key[:40] + "O" + key[41:]: "typing error", key + "\n" + newIdentity(t).Text(): "several",
	} {
		if _, err := ParseIdentity([]byte(text)); !errors.Is(err, redoubt.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestSecretsAreNotPrinted(t *testing.T) {
	if got := fmt.Sprintf("%v %x %#v", NewKey(), NewKey(), newIdentity(t)); got != "[secret] [secret] [secret]" {
		t.Error(got)
	}
}

func FuzzUnwrap(f *testing.F) {
	id, k := newIdentity(f), NewKey()
	wrapped, err := id.Recipient().Wrap(k)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(wrapped)
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := id.Unwrap(b); err == nil && got != k {
			t.Fatal("accepted a key that was never wrapped")
		}
	})
}
