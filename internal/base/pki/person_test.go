package pki

import (
	"crypto/x509"
	"net/url"
	"testing"
)

func TestNamesOfPeople(t *testing.T) {
	for text, want := range map[string]Identity{
		"Bob":                    {"", "Bob"},
		"keeper/Ann@Example.org": {RoleKeeper, "ann@example.org"},
		"\u212aim@example.org":   {"", "\u212aim@example.org"},
		"target/t1":              {"", "target/t1"},
	} {
		if got := ParsePerson(text); got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
	for id, valid := range map[Identity]bool{
		{RoleOperator, "ann+dr@example.org"}: true,
		{RoleOperator, "Ann@example.org"}:    false, // It would be a second identity of the same person.
		{RoleOperator, "../a@example.org"}:   false,
		{RoleSource, "ann@example.org"}:      false,
	} {
		uri, _ := url.Parse(id.URI().String())
		got, err := CertificateIdentity(&x509.Certificate{URIs: []*url.URL{uri}})
		if valid != (err == nil) || valid && got != id {
			t.Errorf("%s: got %s, %v", id, got, err)
		}
	}
}
