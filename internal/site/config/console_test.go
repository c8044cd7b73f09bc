package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestConsole(t *testing.T) {
	for section, want := range map[string]string{
		`listen: "0.0.0.0:7443"`:                              "at https://t1:7443, TLS true",
		`listen: "[::1]:7443"`:                                "at http://[::1]:7443, TLS false",
		`listen: "127.0.0.1:7443", certificate: /c, key: /k`:  "at https://127.0.0.1:7443, TLS true",
		`listen: "127.0.0.1:80", url: "https://DR.test:443/"`: "at https://dr.test, TLS false",
		`session: 1h`:                                        "console.listen: is missing",
		`listen: "0.0.0.0:7700"`:                             "needs a fixed port",
		`listen: ":7443", url: "http://t1:7443"`:             "is not an https URL",
		`listen: ":7443", url: "https://t1/redoubt"`:         "cannot have a path",
		`listen: ":7443", certificate: /c`:                   "console.key: is missing",
		`listen: ":7443", session: 7d`:                       "out of range",
		`listen: ":7443", oidc: {issuer: "http://id.test"}`:  "not an https URL",
		`listen: ":7443", oidc: {issuer: "https://id.test"}`: "does not give a role to any user group",
	} {
		c, err := Parse([]byte("name: t1\ntarget: {join: [\"t2:7700\"]}\nconsole: {" + section + "}\n"))
		got := fmt.Sprint(err)
		if err == nil {
			origin, _ := ParseOrigin(c.Console.URL)
			got = fmt.Sprintf("at %s, TLS %v", origin, c.Console.TLS())
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", section, got, want)
		}
	}
}
