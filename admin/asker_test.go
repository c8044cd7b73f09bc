package admin

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// What a node forwards is recorded with the name of the person who asked it, and
// with what was wanted; no other client can speak for others.
func TestAskerIsRecorded(t *testing.T) {
	s := startSite(t)
	alice := WithPeer(t.Context(), Peer{Role: pki.RoleOperator, Name: "alice"})
	root := WithPeer(t.Context(), Peer{Local: true})
	for _, x := range []struct {
		role string
		from context.Context
		want string
	}{
		{"target", alice, "operator/alice"},
		{"target", root, "uid 0 at t7"},
		{"target", t.Context(), "target/me"},
		{"operator", alice, "operator/me"},
	} {
		c, err := Forward(x.from, "t7", s.tls, func(target string) (*Client, error) { return Dial(target, load(t, s.cred(x.role))) })
		must(t, err)
		_, err = c.UnplannedFailover(t.Context(), &adminv1.UnplannedFailoverRequest{Group: "db", Node: "t2", Point: &adminv1.PointSpec{At: &adminv1.PointSpec_Lsn{Lsn: 7}}})
		c.Close()
		must(t, err)
		if s.node.asker != x.want {
			t.Errorf("recorded is %q, want %q", s.node.asker, x.want)
		}
	}
	for _, want := range []string{"asker=operator/alice", "request.group=db", "request.node=t2", `request.point="{\"lsn\":\"7\"}"`} {
		if !strings.Contains(s.log.String(), want) {
			t.Errorf("the log lacks %s:\n%s", want, s.log)
		}
	}
}

// A node that is meant by name is talked to, and no other one at its address.
func TestNodeIsMeantByName(t *testing.T) {
	s := startSite(t)
	cred := load(t, s.cred("operator"))
	ask := func(c *Client, err error) error {
		must(t, err)
		defer c.Close()
		_, err = c.GetStatus(t.Context(), &adminv1.GetStatusRequest{})
		return err
	}
	refused := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, redoubt.ErrDenied) || redoubt.Hint(err) == "" || !strings.Contains(err.Error(), "target/me") {
			t.Errorf("%s: %v, hint %q", what, err, redoubt.Hint(err))
		}
	}
	must(t, ask(DialPeer(s.tls, pki.Identity{Role: pki.RoleTarget, Name: "me"}, cred)))
	refused("another name", ask(DialPeer(s.tls, pki.Identity{Role: pki.RoleTarget, Name: "t2"}, cred)))
	refused("another role", ask(DialPeer(s.tls, pki.Identity{Role: pki.RoleSource, Name: "me"}, cred)))
	at := strings.TrimPrefix(s.tls, "https://")
	for _, addr := range []string{"https://me@" + at, "me@" + at} {
		must(t, ask(Dial(addr, cred)))
		refused(addr, ask(Dial(strings.Replace(addr, "me@", "t2@", 1), cred)))
	}
}
