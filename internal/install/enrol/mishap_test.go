package enrol

import (
	"context"
	"os"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestTokenOfAnotherMachineHarmsNeither(t *testing.T) {
	w := newWorld(t, 1, nil)
	one, two := w.join(pki.RoleSource, "one"), w.join(pki.RoleSource, "two")
	w.refused(w.use(Newcomer{Dir: one, Name: "one", Fixed: true, Now: w.now}, w.token(Grant{Role: pki.RoleSource, Name: "two"})), "has assigned this host a different name, two")
	w.must(w.renew(w.load(one), ""))
	w.must(w.renew(w.load(two), ""))
}

func TestDeniedByMistake(t *testing.T) {
	w := newWorld(t, 1, nil)
	n := w.newcomer("host")
	ctx, interrupt := context.WithCancel(t.Context())
	w.refused(n.Join(ctx, w.token(Grant{Role: pki.RoleSource}), func(string, pki.Fingerprint) { interrupt() }), "no operator")
	w.ok(w.site().Deny(t.Context(), "host"))
	w.refused(w.use(n, w.token(Grant{Role: pki.RoleSource, Approved: true})), "has denied this host")
	w.must(w.use(n, w.token(Grant{Role: pki.RoleSource, Name: "host"})))
}

func TestLostTrustIsMissedAndFetched(t *testing.T) {
	w := newWorld(t, 1, nil)
	alice := w.load(w.join(pki.RoleOperator, "alice")).Certificate().Leaf
	for name, lose := range map[string]func(string) error{"gone": os.Remove, "torn": func(p string) error { return os.Truncate(p, 30) }} {
		dir := w.join(pki.RoleSource, name)
		w.must(lose(dir + "/" + pki.TrustFile))
		cred := w.load(dir)
		w.refused(cred.Trust().Check(alice), "may be revoked")
		w.must(w.answer(func() error {
			return (&Agent{Credentials: cred, Targets: []string{w.nodes[0].addr}}).refresh(t.Context())
		}))
		w.must(w.load(dir).Trust().Check(alice))
	}
}

func TestMoveToAnotherSite(t *testing.T) {
	to, from := newWorld(t, 1, nil), newWorld(t, 1, nil) // the old site has the higher serial
	dir := from.join(pki.RoleSource, "host")
	running := from.load(dir)
	oldKey, err := os.ReadFile(dir + "/node.key")
	to.must(err)
	to.must(to.use(Newcomer{Dir: dir, Name: "host", Now: to.now}, to.token(Grant{Role: pki.RoleSource, Approved: true})))
	to.refused(running.Install(running.Trust(), nil), "has been replaced")

	// As if the power had failed before the last step.
	to.must(os.Rename(dir+"/node.key", dir+"/joining.key"))
	to.must(os.WriteFile(dir+"/node.key", oldKey, 0o600))
	to.ok(running.Reload(to.now()))
	if running.Trust().Signer != to.nodes[0].cred.Trust().Signer || !to.reaches(running, to.nodes[0]) {
		t.Fatalf("it trusts %+v", running.Trust())
	}
}
