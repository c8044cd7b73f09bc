package enrol

import (
	"fmt"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestRevocationEndsTokens(t *testing.T) {
	w := newWorld(t, 1, nil)
	const eve = "operator/eve"
	w.join(pki.RoleOperator, "eve")
	w.must(w.use(w.newcomer("host"), w.token(Grant{Role: pki.RoleSource, Approved: true, By: eve})))
	ended := []Token{
		w.token(Grant{Role: pki.RoleOperator, Name: "eve", By: eve}),
		w.token(Grant{Role: pki.RoleOperator, Name: "eve", By: "uid 0"}),
		w.token(Grant{Role: pki.RoleOperator, Approved: true, By: eve}),
		w.token(Grant{Role: pki.RoleSource, Approved: true, By: eve}),
	}
	other := w.token(Grant{Role: pki.RoleSource, Approved: true, By: "operator/bob"})
	r, err := w.site().Revoke(t.Context(), eve)
	if err != nil || r.EndedTokens != len(ended) || len(r.Invited) != 1 || r.Invited[0].Name != "host" {
		t.Fatalf("%+v, %v", r, err)
	}
	// An earlier version left a revoked operator's tokens in the catalog.
	ended = append(ended, w.token(Grant{Role: pki.RoleOperator, Approved: true, By: eve}))
	for _, token := range ended {
		w.refused(w.use(w.newcomer("new"), token), "revoked")
	}
	w.must(w.use(w.newcomer("new"), other))

	// A new key for the name revives none of them, and ends those of the key that it replaces.
	w.must(w.use(w.newcomer("eve"), w.token(Grant{Role: pki.RoleOperator, Name: "eve", By: "uid 0"})))
	ended = append(ended, w.token(Grant{Role: pki.RoleOperator, Name: "eve", By: eve}))
	w.must(w.use(w.newcomer("eve"), w.token(Grant{Role: pki.RoleOperator, Name: "eve", By: eve})))
	for _, token := range ended {
		w.refused(w.use(w.newcomer("newer"), token), "revoked")
	}
}

func TestOperatorsCannotTakeNames(t *testing.T) {
	w := newWorld(t, 1, nil)
	const alice, taken = "operator/alice", "a name that belongs to another person"
	w.site().ReserveNames(func(id pki.Identity) string { return map[string]string{"carol": "a plan names it"}[id.Name] })
	early := w.token(Grant{Role: pki.RoleOperator, Name: "bob", By: alice})
	bob := w.load(w.join(pki.RoleOperator, "bob"))
	w.refused(w.use(w.newcomer("bob"), early), taken)
	if !w.reaches(bob, w.nodes[0]) {
		t.Fatal("bob is locked out")
	}
	w.join(pki.RoleOperator, "dave")
	w.ok(w.site().Remove(t.Context(), "dave"))
	w.refused(w.use(w.newcomer("dave"), w.token(Grant{Role: pki.RoleOperator, Approved: true, By: "uid 0"})), "a person whose certificate was revoked")

	w.must(w.use(w.newcomer("erin"), w.token(Grant{Role: pki.RoleOperator, Name: "erin", By: alice})))
	for _, name := range []string{"bob", "carol", "dave"} {
		_, _, err := w.site().CreateToken(t.Context(), Grant{Role: pki.RoleOperator, Name: name, Uses: 1, By: alice}, day)
		w.refused(err, taken)
		w.refused(w.use(w.newcomer(name), w.token(Grant{Role: pki.RoleOperator, Approved: true, By: alice})), taken)
		_, err = w.site().Rename(t.Context(), "erin", name, alice)
		w.refused(err, "assign the name")
	}

	// Root on a node replaces a lost certificate.
	next := w.newcomer("bob")
	w.must(w.use(next, w.token(Grant{Role: pki.RoleOperator, Name: "bob", By: "uid 0"})))
	w.until("only the new key is bob's", func() bool { return !w.reaches(bob, w.nodes[0]) && w.reaches(w.load(next.Dir), w.nodes[0]) })
}

func TestTokensAreLimited(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.must(w.site().amend(t.Context(), func(b *book) error {
		for i := range 2*maxTokens + 50 {
			g := Grant{Hash: hashSecret(fmt.Sprint(i)), Role: pki.RoleSource, Uses: 1, Ends: b.now.Add(day)}
			if i >= maxTokens-1 {
				g.Used = 1
			}
			put(b, tokenTable, g.ID(), &g)
		}
		return nil
	}))
	w.token(Grant{Role: pki.RoleSource})
	_, _, err := w.site().CreateToken(t.Context(), Grant{Role: pki.RoleSource, Uses: 1}, day)
	w.refused(err, "1000 usable tokens")
	if tokens, err := w.site().Tokens(t.Context()); err != nil || len(tokens) != 2*maxTokens {
		t.Fatalf("%d tokens are kept: %v", len(tokens), err)
	}
}

func TestReadmissionDoesNotHideTheInviter(t *testing.T) {
	w := newWorld(t, 1, nil)
	const eve = "operator/eve"
	w.must(w.use(w.newcomer("twin"), w.token(Grant{Role: pki.RoleOperator, Name: "twin", By: eve})))
	again := w.newcomer("twin")
	w.must(w.use(again, w.token(Grant{Role: pki.RoleOperator, Name: "twin", By: "operator/twin"})))
	h, err := w.site().Approve(t.Context(), "twin", w.load(again.Dir).Certificate().Leaf, eve)
	w.must(err)
	if by, err := w.site().InvitingPerson(h.ID()); by != eve {
		t.Errorf("the inviter is %q: %v", by, err)
	}
}

func TestPeopleWithAddressesAreRevokedAndReadmitted(t *testing.T) {
	w := newWorld(t, 1, nil)
	ann := pki.Identity{Role: pki.RoleOperator, Name: "ann@example.org"}
	newcomer := w.newcomer("laptop")
	w.must(w.use(newcomer, w.token(Grant{Role: ann.Role, Name: "Ann@Example.org", By: "uid 0"})))
	old := w.load(newcomer.Dir)
	if old.Identity() != ann {
		t.Fatalf("the certificate names %s", old.Identity())
	}
	for _, name := range []string{"ANN@example.org", "viewer/Zoë Ng"} {
		_, err := w.site().Revoke(t.Context(), name)
		w.must(err)
	}
	for _, want := range []bool{true, false} {
		if was, err := w.site().Readmit(t.Context(), ann); was != want || err != nil {
			t.Fatalf("readmitted: %t, %v; want %t", was, err, want)
		}
	}
	trust := w.site().view().trust
	if trust.Revoked[ann.String()] == "" || trust.Check(old.Certificate().Leaf) == nil {
		t.Errorf("the name must be usable, and its old certificate revoked: %v", trust.Revoked)
	}
}
