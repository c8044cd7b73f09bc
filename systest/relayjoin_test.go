package systest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// A host without a route joins, is asked by a node, follows a new authority, and is revoked.
func TestEnrolmentThroughARelay(t *testing.T) {
	f := layOffice(t, site.Options{}, 1)
	b, t1, relay, host := f.bed, f.site.Targets[0], f.relays[0], f.site.Source
	place := map[*site.Node]int{host: 0, t1: 1, f.site.Targets[1]: 2, f.site.Targets[2]: 3, relay: 4}
	for n := range place {
		b.must(errors.Join(os.RemoveAll(n.Dir+"/id"), os.Remove(n.Config())))
	}
	at := func(n *site.Node, args ...string) (string, error) {
		argv := slices.Concat(f.net.Host(place[n]).In(), []string{binDir + "/redoubt", "--identity", n.Dir + "/id"}, args)
		out, err := exec.CommandContext(b.ctx, argv[0], argv[1:]...).CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		return string(out), err
	}
	setUp := func(n *site.Node, args ...string) (string, error) {
		return at(n, append(args, "--name", n.Name, "--listen", n.Addr, "--config", n.Config(), "--data-dir", n.Dir+"/data", "--run-dir", n.Dir+"/run")...)
	}
	ok := func(_ string, err error) { t.Helper(); b.must(err) }
	succeeds := func(n *site.Node, args ...string) {
		t.Helper()
		b.wait(n, args[0], func(*adminv1.GetStatusResponse, *adminv1.Group) error { return b.site.Call(b.ctx, n, nil, args...) })
	}
	enrol := func(n *site.Node, args ...string) {
		t.Helper()
		ok(setUp(n, args...))
		b.must(n.Start())
		succeeds(n, "status")
		ok(setUp(n, args...))
	}
	via := "--relay=" + relay.Name + "@" + relay.Addr

	enrol(t1, "site", "init")
	token := b.token(t1, "--role", "relay", "--approved")
	b.failsWith("must reach the nodes directly")(setUp(relay, "join", token, via))
	enrol(relay, "join", token)

	token = b.token(t1, "--approved")
	b.failsWith("NAME@HOST")(setUp(host, "join", token, "--relay", relay.Addr))
	b.failsWith("the relay at this address is relay/relay1")(setUp(host, "join", token, "--relay", "typo@"+relay.Addr))
	enrol(host, "join", token, via)
	ok(setUp(host, "join", token)) // by its configuration
	ok(at(host, "renew", via))
	for _, n := range []*site.Node{t1, host} {
		b.failsWith("may not use the admin API")(at(relay, "status", "--server", n.Addr))
	}

	for _, n := range f.site.Targets[1:] { // which neither relay nor host has listed
		enrol(n, "join", b.token(t1, "--role", "target", "--approved"))
	}
	b.must(b.site.Call(b.ctx, host, nil, "protect", "--group", groupName, b.site.Disks[0].Path))
	succeeds(t1, "verify", groupName)

	before, err := os.ReadFile(host.Dir + "/id/node.crt")
	b.must(err)
	b.must(b.site.Call(b.ctx, t1, nil, "site", "rotate"))
	b.until(func() bool {
		r := &adminv1.ListHostsResponse{}
		return b.site.Call(b.ctx, t1, r, "host", "list") == nil && r.Authority.RotationStep == 0
	})
	if after, _ := os.ReadFile(host.Dir + "/id/node.crt"); string(after) == string(before) {
		t.Fatal("the host has its old certificate")
	}
	succeeds(t1, "verify", groupName)

	for _, n := range []*site.Node{host, relay} {
		b.must(b.site.Call(b.ctx, t1, nil, "host", "revoke", n.Name))
		b.wait(host, "the end of the stream", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if l := g.GetLink(); l.GetConnected() || !strings.Contains(l.String(), "revoked") {
				return fmt.Errorf("link %v", l)
			}
			return nil
		})
		ok(setUp(n, "join", "--replace", b.token(t1, "--name", n.Name, "--role", map[*site.Node]string{host: "source", relay: "relay"}[n])))
		succeeds(t1, "verify", groupName)
	}
}
