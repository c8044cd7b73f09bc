package enrol

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestTokensAreRefusedWithTheReason(t *testing.T) {
	w, other := newWorld(t, 1, nil), newWorld(t, 1, nil)
	w.join(pki.RoleSource, "first")
	for reason, spoil := range map[string]func(*Token, *Newcomer){
		"used up":             func(k *Token, _ *Newcomer) { w.must(w.use(w.newcomer("second"), *k)) },
		"expired":             func(*Token, *Newcomer) { w.pass(2 * day) },
		"for the role source": func(k *Token, _ *Newcomer) { k.Role = pki.RoleTarget },
		"from another site":   func(k *Token, _ *Newcomer) { k.Nodes = []string{other.nodes[0].addr} },
		"deleted": func(k *Token, _ *Newcomer) {
			w.must(w.site().DeleteToken(t.Context(), Grant{Hash: hashSecret(k.Secret)}.ID()))
		},
		"the name is taken": func(_ *Token, n *Newcomer) { n.Name = "first" },
		"host names":        func(_ *Token, n *Newcomer) { n.Hosts = []string{"*.example.org"} },
	} {
		token, n := w.token(Grant{Role: pki.RoleSource, Approved: true}), w.newcomer("h")
		spoil(&token, &n)
		w.refused(w.use(n, token), reason)
	}
}

func TestUsesAreCountedAcrossNodes(t *testing.T) {
	w := newWorld(t, 3, nil)
	token := w.token(Grant{Role: pki.RoleSource, Approved: true, Uses: 4})
	var joined atomic.Int32
	var wg sync.WaitGroup
	for i := range 12 {
		wg.Go(func() {
			at := token
			at.Nodes = []string{w.nodes[i%3].addr}
			if w.use(w.newcomer(fmt.Sprint("h", i)), at) == nil {
				joined.Add(1)
			}
		})
	}
	if wg.Wait(); joined.Load() != 4 {
		t.Fatalf("%d have joined by a token of 4 uses", joined.Load())
	}
}

func TestApproval(t *testing.T) {
	w := newWorld(t, 1, nil)
	token, n := w.token(Grant{Role: pki.RoleSource, Labels: map[string]string{"tier": "gold"}}), w.newcomer("debian")
	ctx, interrupt := context.WithCancel(t.Context())
	w.refused(n.Join(ctx, token, func(string, pki.Fingerprint) { interrupt() }), "no operator has approved")
	if _, err := os.Stat(filepath.Join(n.Dir, pki.NodeCertFile)); err == nil {
		t.Fatal("it has a certificate without approval")
	}
	w.ok(w.site().Rename(t.Context(), "debian", "shop", "uid 0"))
	w.must(w.site().amend(t.Context(), func(b *book) error { put(b, labelTable, "shop", &map[string]string{"env": "prod"}); return nil }))
	w.ok(w.site().Deny(t.Context(), "shop"))
	w.refused(w.use(n, token), "has denied this host")
	w.ok(w.site().Approve(t.Context(), "shop", nil, "uid 0"))
	w.must(w.use(n, token)) // although it is used up
	cred := w.load(n.Dir)
	hosts, _, err := w.site().Hosts(t.Context())
	if err != nil || cred.Identity().Name != "shop" || hosts[0].Labels["tier"] != "gold" || hosts[0].Labels["env"] != "prod" || !w.reaches(cred, w.nodes[0]) {
		t.Fatalf("%s; the site has %+v, %v", cred.Identity(), hosts, err)
	}

	w.ok(w.site().Rename(t.Context(), "shop", "old-shop", "uid 0"))
	w.ok(w.site().Remove(t.Context(), "old-shop"))
	next := w.load(w.join(pki.RoleSource, "shop"))
	w.until("the name is the new key's alone", func() bool { return !w.reaches(cred, w.nodes[0]) && w.reaches(next, w.nodes[0]) })
}

const someToken = "redoubt1/source/[fd00::1]:7700,t2.example.org:7700/0123456789abcdef0123456789abcdef/ABCDEFGHIJKLMNOPQRSTUVWXYZ"

func TestTokensAsPeopleCopyThem(t *testing.T) {
	for _, s := range []string{"\ufeff" + someToken + "\r\n", ` "` + someToken + `" `, someToken[:40] + "\n  " + someToken[40:]} {
		if k, err := ParseToken(s); err != nil || k.String() != someToken {
			t.Errorf("%q: %v, %v", s, k, err)
		}
	}
	for i := range someToken {
		if _, err := ParseToken(someToken[:i]); err == nil {
			t.Errorf("%q is taken", someToken[:i])
		}
	}
}

func FuzzToken(f *testing.F) {
	f.Add(someToken)
	f.Fuzz(func(t *testing.T, s string) {
		if k, err := ParseToken(s); err == nil {
			if again, _ := ParseToken(k.String()); !reflect.DeepEqual(k, again) {
				t.Fatalf("%v, then %v", k, again)
			}
		}
	})
}

func TestMistypedToken(t *testing.T) {
	w := newWorld(t, 1, nil)
	token := w.token(Grant{Role: pki.RoleSource, Approved: true})
	if token.Mistyped {
		t.Error("a new token fails its checksum")
	}
	token.Mistyped = true
	authority, secret, address := token, token, token
	authority.Authority = pki.Fingerprint(strings.Repeat("0", 32))
	secret.Secret = strings.Repeat("A", secretLen)
	address.Nodes = nil
	for cause, typo := range map[string]Token{"from another site": authority, "does not know the token": secret} {
		err := w.use(w.newcomer("h"), typo)
		w.refused(err, "the token is mistyped")
		w.refused(err, cause)
	}
	w.refused(w.newcomer("h").Join(w.Context(), address, nil), "the token is mistyped")
	w.must(w.use(w.newcomer("h"), token)) // A token of version 0.4.0 fails its checksum too.

	good, err := ParseToken(someToken) // It has no checksum, like those of version 0.4.0.
	w.must(err)
	good.Secret = good.Secret[:secretLen-checksumLen] + good.checksum()
	text := good.String()
	for i := range text {
		if k, err := ParseToken(text[:i] + "2" + text[i+1:]); err == nil && k.Mistyped != (text[i] != '2') {
			t.Errorf("%v counts as mistyped: %v", k, k.Mistyped)
		}
	}
}
