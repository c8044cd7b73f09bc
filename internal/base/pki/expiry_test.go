package pki

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Who is connected, or was refused because its certificate has ended, is known with
// the day; a name in a certificate of nobody's authority is not believed.
func TestExpiries(t *testing.T) {
	ca := authority(t)
	now := time.Now()
	load := func(ca string, id Identity, at time.Time) *Credentials {
		c, err := Load(issued(t, ca, id, at))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	me := load(ca, Identity{RoleTarget, "t1"}, now)
	ends := func(holder string) time.Time {
		for _, x := range me.Expiries() {
			if x.Holder == holder {
				return x.Ends
			}
		}
		return time.Time{}
	}
	if all := me.Expiries(); len(all) != 2 || all[0].Kind != ExpiryNode || all[1].Kind != ExpiryAuthority || !all[1].Ends.After(all[0].Ends) {
		t.Fatalf("%v", all)
	}
	peer := load(ca, Identity{RoleSource, "s1"}, now)
	cfg := me.ServerTLS()
	var state tls.ConnectionState
	client := peer.ClientTLS("")
	watched := cfg.Clone()
	watched.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		x, err := cfg.GetConfigForClient(h)
		verify := x.VerifyConnection
		x.VerifyConnection = func(s tls.ConnectionState) error { state = s; return verify(s) }
		return x, err
	}
	if _, serr, cerr := shake(t, watched, client); serr != nil || cerr != nil {
		t.Fatal(serr, cerr)
	}
	release := me.Guard(state, func(error) {})
	if !ends("source/s1").Equal(peer.now.Load().cert.Leaf.NotAfter) {
		t.Errorf("a connected source ends %v", ends("source/s1"))
	}
	me.patrol(now.Add(3 * forgetPeer)) // the connection is open
	if ends("source/s1").IsZero() {
		t.Error("a source that is connected is forgotten")
	}
	release()
	me.patrol(now.Add(5 * forgetPeer))
	if !ends("source/s1").IsZero() {
		t.Error("a source that is gone is remembered for ever")
	}

	for name, c := range map[string]struct {
		ca    string
		known bool
	}{"s2": {ca, true}, "s3": {authority(t), false}} {
		old := load(c.ca, Identity{RoleSource, name}, now.Add(-30*time.Minute))
		_, serr, _ := shake(t, cfg, old.ClientTLS(""))
		me.Refused(serr)
		if known := !ends("source/" + name).IsZero(); serr == nil || known != c.known {
			t.Errorf("%s: known %v, refused with %v", name, known, serr)
		}
	}
	me.Refused(errors.New("something else"))

	if me.OpenKey() != "" {
		t.Error("a key of mode 0600 is open")
	}
	if err := os.Chmod(filepath.Join(me.dir, NodeKeyFile), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := me.Reload(now); err != nil || me.OpenKey() == "" {
		t.Errorf("a key that everybody may read: %q, %v", me.OpenKey(), err)
	}
}
