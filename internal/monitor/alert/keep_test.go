package alert

import (
	"encoding/pem"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

func TestAnEditKeepsSecretsOnlyForTheSameDestination(t *testing.T) {
	const url = "https://example.org/" + secret
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	existing := []*request{
		{Name: "mail", Recipients: []string{"a@example.org"}, Smtp: "localhost:587", User: "u", Password: secret, Ca: ca},
		{Name: "hook", Url: url, User: "user-" + secret, Password: secret, Hosts: "a,b"},
		{Name: "beat", HeartbeatUrl: url},
	}
	mail := func(change func(*request)) *request {
		r := &request{Name: "mail", Recipients: []string{"b@example.org"}, Smtp: "localhost:587", Keep: []string{"password", "ca"}}
		change(r)
		return r
	}
	both := []string{"url", "password"}
	for _, c := range []struct {
		edit    *request
		refusal string
	}{
		{mail(func(r *request) { r.Level = "critical" }), ""},
		{&request{Name: "hook", Keep: both, Hosts: "b", Format: "slack"}, ""},
		{&request{Name: "hook", Keep: both}, ""},
		{&request{Name: "beat", Keep: []string{"url"}}, ""},
		{mail(func(r *request) { r.Smtp = "localhost:588" }), "mail server changes"},
		{mail(func(r *request) { r.Tls = "none" }), "encryption changes"},
		{mail(func(r *request) { r.User = "v" }), "user changes"},
		{mail(func(r *request) { r.Keep = []string{"password"} }), "CA changes"},
		{mail(func(r *request) { r.Hosts = "a" }), "copy changes"},
		{mail(func(r *request) { r.Password = "new" }), "keeps and replaces"},
		{mail(func(r *request) { r.Recipients, r.Smtp, r.Url = nil, "", "https://example.net" }), "URL changes"},
		{&request{Name: "hook", Keep: []string{"password"}, Url: "https://example.org/other"}, "URL changes"},
		{&request{Name: "hook", Keep: []string{"password"}, Url: url}, "URL changes"},
		{&request{Name: "hook", Keep: both, Hosts: "a,c"}, "copy changes"},
		{&request{Name: "hook", Keep: both, Ca: ca}, "CA changes"},
		{&request{Name: "hook", Keep: []string{"url"}}, "copy changes"}, // Without a password, the default is all hosts.
		{&request{Name: "beat", Keep: both}, `no "password"`},
		{&request{Name: "other", Keep: both}, "not found"},
	} {
		store := localStore{catalog.NewLocal()}
		for _, r := range existing {
			_, err := PutChannel(t.Context(), store, r, PutOptions{})
			must(t, err)
		}
		before, _ := loadSettings(store.Catalog())
		_, err := PutChannel(t.Context(), store, c.edit, PutOptions{})
		if c.refusal != "" {
			refused := errors.Is(err, redoubt.ErrInvalid) || errors.Is(err, redoubt.ErrNotFound)
			if !refused || !strings.Contains(err.Error(), c.refusal) || strings.Contains(err.Error(), secret) {
				t.Errorf("%v: got %v, want %q", c.edit, err, c.refusal)
			}
			continue
		}
		must(t, err)
		after, _ := loadSettings(store.Catalog())
		was, is := before.Channels[before.find(c.edit.Name)], after.Channels[after.find(c.edit.Name)]
		if is.URL != was.URL || is.User != was.User || is.Password != was.Password || is.CA != was.CA {
			t.Errorf("%v: the edit lost a kept value", c.edit)
		}
		if list, err := (View{store.Catalog()}).List(); err != nil || strings.Contains(list.String(), secret) {
			t.Errorf("the list has a secret, or failed: %v, %v", list, err)
		}
	}
}
