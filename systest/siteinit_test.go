package systest

import (
	"encoding/json"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// The corrected address reaches the tokens and the certificate. It survives a new CA, as the site's name does.
func TestSiteInitCorrectsItsAddress(t *testing.T) {
	b := bareBed(t)
	t1 := b.site.Targets[0]
	host, _, _ := net.SplitHostPort(t1.Addr)
	l, err := net.Listen("tcp", "127.0.0.1:0") // an address that is not the node's
	b.must(err)
	wrong := l.Addr().String()
	b.must(l.Close())
	siteInit := func(flags ...string) (string, error) {
		return b.site.Run(b.ctx, append([]string{"site", "init", "--json", "--name", t1.Name, "--config", t1.Config(),
			"--identity", t1.Dir + "/id", "--data-dir", t1.Dir + "/data", "--run-dir", t1.Dir + "/run"}, flags...)...)
	}
	rotate := func(flags ...string) {
		before, err := os.ReadFile(t1.Dir + "/id/node.crt")
		b.must(err)
		b.must(b.site.Call(b.ctx, t1, nil, append([]string{"site", "rotate"}, flags...)...))
		b.until(func() bool {
			now, err := os.ReadFile(t1.Dir + "/id/node.crt")
			return err == nil && string(now) != string(before)
		})
	}
	start := func() {
		b.must(t1.Start())
		b.until(func() bool { return b.site.Call(b.ctx, t1, nil, "token", "create") == nil })
	}
	_, err = siteInit("--advertise", wrong, "--listen", t1.Addr, "--site-name", "Zürich DR")
	b.must(err)
	start()
	rotate()
	b.failsWith("site rotate --site-name")(siteInit("--site-name", "other"))
	b.failsWith("restart redoubtd")(siteInit("--advertise", t1.Addr))
	b.must(t1.Stop(time.Minute))
	start()
	out, err := siteInit("--advertise", t1.Addr)
	b.must(err)
	var tokens initTokens
	if b.must(json.Unmarshal([]byte(out), &tokens)); !strings.Contains(tokens.Host, "/"+t1.Addr+"/") {
		t.Fatalf("the token lacks the address %s: %s", t1.Addr, out)
	}
	b.must(os.WriteFile(b.dir+"/gold.yaml", []byte("name: gold\nredundancy: {data: 2, parity: 1}\n"), 0o600))
	if out, err := b.site.Run(b.ctx, "--json", "--socket", t1.AdminSocket(), "policy", "put", b.dir+"/gold.yaml"); !strings.Contains(out, "stored without redundancy") {
		t.Errorf("a policy for three nodes, on one node: %s, %v", out, err)
	}
	b.enrol(b.site.Targets[1], "join", tokens.Node)

	check := func(name string) {
		t.Helper()
		cred, err := pki.Load(t1.Dir + "/id")
		b.must(err)
		if b.must(cred.Certificate().Leaf.VerifyHostname(host)); cred.SiteName() != name {
			t.Fatalf("the site is named %q, want %q", cred.SiteName(), name)
		}
	}
	check("Zürich DR")
	rotate("--site-name", "Basel")
	check("Basel")
}
