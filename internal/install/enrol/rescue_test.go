package enrol

import (
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/version"
)

func (w *world) rescueToken(host string) Token {
	w.Helper()
	token, grant, err := w.site().CreateToken(w.Context(), Grant{Role: RoleRescue, Name: host, Uses: 1}, day)
	w.must(err)
	if version.Parse(grant.Release) != version.Current() {
		w.Errorf("the token records the release %q", grant.Release)
	}
	token, err = ParseRescueToken(token.String())
	w.must(err)
	return token
}

func TestRescueCertificate(t *testing.T) {
	w := newWorld(t, 1, nil)
	node := w.nodes[0]
	var earlier *pki.Credentials
	for range 2 { // The second time, the host has joined again after a revocation.
		host, system := w.newcomer("srv1"), w.newcomer("any")
		w.must(w.use(host, w.token(Grant{Role: pki.RoleSource, Name: "srv1"})))
		token, unused := w.rescueToken("srv1"), w.rescueToken("srv1")
		w.must(w.use(system, token))
		own, rescue := w.load(host.Dir), w.load(system.Dir)
		if ends := rescue.Certificate().Leaf.NotAfter; rescue.Identity() != own.Identity() || ends.After(w.now().Add(RescueLife)) {
			t.Fatalf("the certificate is for %s until %s", rescue.Identity(), ends)
		}
		w.until("both keys are accepted", func() bool { return w.reaches(rescue, node) && w.reaches(own, node) })
		if earlier != nil && w.reaches(earlier, node) {
			t.Fatal("a revoked rescue certificate is accepted again")
		}
		w.must(w.renew(own, ""))
		w.refused(w.renew(rescue, ""), "does not know this host's key")
		w.refused(w.use(w.newcomer("any"), token), "used up")

		w.ok(w.site().Revoke(t.Context(), "srv1"))
		w.until("the rescue system is refused", func() bool { return !w.reaches(rescue, node) })
		w.refused(w.use(w.newcomer("any"), unused), "does not know the token")
		_, _, err := w.site().CreateToken(t.Context(), Grant{Role: RoleRescue, Name: "srv1", Uses: 1}, day)
		w.refused(err, "revoked")
		earlier = rescue
	}
}

func TestRescueTokenIsNoOtherToken(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.join(pki.RoleSource, "srv1")
	for name, reason := range map[string]string{"": "must name a host", "t1": "no host has this name"} {
		_, _, err := w.site().CreateToken(t.Context(), Grant{Role: RoleRescue, Name: name, Uses: 1}, day)
		w.refused(err, reason)
	}
	_, _, err := w.site().CreateToken(t.Context(), Grant{Role: RoleRescue, Name: "srv1", Uses: 1}, RescueLife+day)
	w.refused(err, "seven days")

	rescue, plain := w.rescueToken("srv1"), w.token(Grant{Role: pki.RoleSource, Name: "srv1"})
	_, err = ParseToken(rescue.String())
	w.refused(err, "for a rescue system")
	_, err = ParseRescueToken(plain.String())
	w.refused(err, "not for a rescue system")
	rescue.Role, plain.Role = plain.Role, rescue.Role
	w.refused(w.use(w.newcomer("srv1"), rescue), "is for the role")
	w.refused(w.use(w.newcomer("srv1"), plain), "is for the role")
}
