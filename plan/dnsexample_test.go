package plan

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// startKnot serves the zone example.test on loopback, and accepts updates that are signed with the secret.
func startKnot(t *testing.T, secret, records string) (port string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port = strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	l.Close()
	dir := t.TempDir()
	writeFile(t, dir+"/example.test.zone", "$ORIGIN example.test.\n@ 60 SOA ns admin 1 60 60 60 60\n@ 60 NS ns\nns 60 A 127.0.0.1\n"+records)
	writeFile(t, dir+"/knot.conf", fmt.Sprintf(`server:
  rundir: %[1]q
  listen: 127.0.0.1@%[2]s
database:
  storage: %[1]q
key:
  - id: redoubt
    algorithm: hmac-sha256
    secret: %[3]s
acl:
  - id: update
    key: redoubt
    action: update
zone:
  - domain: example.test
    storage: %[1]q
    acl: update
`, dir, port, secret))
	knotd := exec.CommandContext(t.Context(), "/usr/sbin/knotd", "-c", dir+"/knot.conf")
	knotd.Stderr = t.Output()
	if err := knotd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = knotd.Wait() }) // the context has killed it
	for began := time.Now(); lookUp(port, "ns") == ""; time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("knotd does not serve the zone")
		}
	}
	return port
}

func writeFile(t *testing.T, path, text string) string {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// lookUp returns the sorted addresses of a name, each with its TTL.
func lookUp(port, name string) string {
	var found []string
	for _, kind := range []string{"A", "AAAA"} {
		out, _ := exec.Command("dig", "@127.0.0.1", "-p", port, "+noall", "+answer", "+tcp", name+".example.test", kind).Output()
		for line := range strings.Lines(string(out)) {
			if f := strings.Fields(line); len(f) == 5 && f[3] == kind {
				found = append(found, f[4]+"/"+f[1])
			}
		}
	}
	slices.Sort(found)
	return strings.Join(found, " ")
}

func TestTheDNSExampleMovesRecordsAndMovesThemBack(t *testing.T) {
	const (
		secret    = "c2VjcmV0IG9mIHRoZSB0ZXN0LCBhbmQgb2Ygbm90aGluZyBlbHNl"
		addresses = "db\t10.0.0.9\t10.1.0.9\nweb\t10.0.0.7\t10.1.0.7\nweb\t172.16.0.7\t172.17.0.7\nweb\t2001:db8::7\t2001:db8:1::7\n"
		home      = "10.0.0.7/90 10.0.0.9/90 2001:db8::7/300"
		away      = "10.0.0.9/90 10.1.0.7/90 2001:db8:1::7/300"
	)
	port := startKnot(t, secret, "www 90 A 10.0.0.7\nwww 90 A 10.0.0.9\nwww 300 AAAA 2001:db8:0::7\nalias 60 CNAME www\n")
	keyFile := func(secret string) string {
		return writeFile(t, filepath.Join(t.TempDir(), "dns.key"), `key "redoubt" { algorithm hmac-sha256; secret "`+secret+`"; };`)
	}
	key, wrongKey := keyFile(secret), keyFile("d3Jvbmc=")
	for _, c := range []struct {
		kind, direction, step, key, group, name string
		fails                                   bool
		want                                    string
	}{
		{"test", "failover", "s/post/dns", key, "web", "www", false, home},
		{"planned", "failover", "s/post/dns", wrongKey, "web", "www", true, home},
		{"planned", "failover", "s/post/dns", key, "unmoved", "www", true, home},
		{"planned", "failover", "s/post/dns", key, "web", "misspelt", true, home},
		{"planned", "failover", "s/post/dns", key, "web", "alias", true, home},
		{"unplanned", "failover", "cleanup/post/dns", key, "web", "WWW", false, away},
		{"unplanned", "failover", "s/post/dns", key, "web", "www", false, away},
		{"test", "failover", "s/cleanup/dns", key, "web", "www", false, away},
		{"planned", "failover", "s/cleanup/dns", key, "unmoved", "www", false, away},
		{"planned", "failback", "s/post/dns", key, "web", "www", false, home},
		{"planned", "failover", "s/post/dns", key, "web", "www", false, away},
		{"planned", "failover", "s/cleanup/dns", key, "web", "www", false, home},
	} {
		script := exec.Command("../packaging/plans/scripts/dns-update", "-s", "127.0.0.1", "-p", port, "-k", c.key, c.group, c.name+".example.test")
		script.Env = append(os.Environ(), "REDOUBT_KIND="+c.kind, "REDOUBT_DIRECTION="+c.direction, "REDOUBT_STEP="+c.step, "REDOUBT_ADDRESSES="+addresses)
		out, err := script.CombinedOutput()
		if got := lookUp(port, "www"); got != c.want || (err != nil) != c.fails {
			t.Fatalf("%+v: the name has %s; the script returned %v:\n%s", c, got, err, out)
		}
	}
}
