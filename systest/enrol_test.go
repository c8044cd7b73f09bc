package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// bareBed has machines without certificates and configurations.
func bareBed(t *testing.T) *bed {
	t.Helper()
	b := &bed{T: t, ctx: accepting(t)}
	var err error
	b.dir, err = os.MkdirTemp("", "st")
	b.must(err)
	t.Cleanup(func() { os.RemoveAll(b.dir) })
	b.site, err = site.New(b.ctx, site.Options{BinDir: binDir, Dir: b.dir, Group: groupName})
	b.must(err)
	t.Cleanup(b.end)
	for _, n := range b.site.Nodes() {
		b.must(errors.Join(os.RemoveAll(filepath.Join(n.Dir, "id")), os.Remove(n.Config())))
	}
	return b
}

// setUp runs `site init` or `join` for a machine.
func (b *bed) setUp(n *site.Node, args ...string) (string, error) {
	return b.site.Run(b.ctx, append(args, "--json", "--name", n.Name, "--listen", n.Addr, "--config", n.Config(),
		"--identity", n.Dir+"/id", "--data-dir", n.Dir+"/data", "--run-dir", n.Dir+"/run")...)
}

// enrol sets a machine up and starts it. The second run waits for the daemon.
func (b *bed) enrol(n *site.Node, args ...string) string {
	b.Helper()
	_, err := b.setUp(n, args...)
	b.must(err)
	b.must(n.Start())
	b.until(func() bool { return b.site.Call(b.ctx, n, nil, "status") == nil })
	out, err := b.setUp(n, args...)
	b.must(err)
	return out
}

// withoutTakeovers makes a site that "site init" has created behave like an upgraded one, for tests
// that stop the serving node and expect production to stay there.
func (b *bed) withoutTakeovers(at *site.Node) {
	b.Helper()
	file := b.dir + "/flush.yaml"
	b.must(os.WriteFile(file, []byte("name: flush\nproduction: {flush: node}\n"), 0o600))
	b.must(b.site.Call(b.ctx, at, nil, "policy", "put", file))
}

func (b *bed) token(at *site.Node, flags ...string) string {
	b.Helper()
	r := &adminv1.CreateTokenResponse{}
	b.must(b.site.Call(b.ctx, at, r, append([]string{"token", "create"}, flags...)...))
	return r.Token
}

// failsWith returns a judge of what a command returns.
func (b *bed) failsWith(reason string) func(string, error) {
	return func(_ string, err error) {
		b.Helper()
		if err == nil || !strings.Contains(err.Error(), reason) {
			b.Fatalf("%v; want a refusal with %q", err, reason)
		}
	}
}

// initTokens are the tokens in the JSON of "site init".
type initTokens struct {
	Node string `json:"node_token"`
	Host string `json:"host_token"`
}

func TestEnrolment(t *testing.T) {
	b := bareBed(t)
	t1, t2, host := b.site.Targets[0], b.site.Targets[1], b.site.Source
	var first initTokens
	b.must(json.Unmarshal([]byte(b.enrol(t1, "site", "init")), &first))

	// The host comes when there is one node only, and must be approved.
	token, joined := b.token(t1), make(chan error)
	go func() {
		_, err := b.setUp(host, "join", token)
		joined <- err
	}()
	b.until(func() bool { return b.site.Call(b.ctx, t1, nil, "host", "approve", host.Name) == nil })
	b.must(<-joined)
	b.enrol(host, "join", token)
	b.failsWith("a different role")(b.setUp(host, "join", first.Node))
	for _, n := range b.site.Targets[1:] {
		b.enrol(n, "join", first.Node)
	}
	b.until(func() bool {
		told, _ := os.ReadFile(host.Dir + "/id/site.json")
		return strings.Contains(string(told), b.site.Targets[2].Addr)
	})

	alice := func(at *site.Node, args ...string) (string, error) {
		return b.site.Run(b.ctx, append(args, "--server", at.Addr, "--identity", b.dir+"/alice")...)
	}
	for _, args := range [][]string{{"join", b.token(t1, "--role", "operator", "--name", "alice")}, {"renew"}, {"status"}} {
		_, err := alice(host, args...)
		b.must(err)
	}
	b.failsWith("more rights")(alice(t1, "token", "create", "--role", "keeper"))
	b.failsWith("more rights")(alice(t1, "token", "create", "--role", "target"))

	// Each use of a token is in the event log.
	b.until(func() bool {
		r, joined := &adminv1.ListEventsResponse{}, map[string]int{}
		b.must(b.site.Call(b.ctx, t1, r, "events", "--kind", "action"))
		for _, e := range r.Events {
			if e.Action == "Join" && e.Outcome == "ok" {
				joined[e.Person]++
			}
		}
		return len(joined) == 4 && joined["source/"+host.Name] == 1 && joined["operator/alice"] == 1
	})

	// An operator invites new people, but not one whom a plan names.
	plan := filepath.Join(b.dir, "plan.yaml")
	b.must(os.WriteFile(plan, []byte("version: 1\nname: p\nstages: [{name: s, groups: [{name: g}], pre: [{name: ask, confirm: sure, operators: [carol]}]}]\n"), 0o600))
	b.must(b.site.Call(b.ctx, t1, nil, "plan", "put", "--force", plan))
	b.failsWith("plan p already lists an operator with this name")(alice(t1, "token", "create", "--role", "operator", "--name", "carol"))
	_, err := alice(t1, "token", "create", "--role", "operator", "--name", "dave")
	b.must(err)

	// The founder founds no second site without its data, and the others go on without it.
	b.until(func() bool {
		st := &adminv1.GetStatusResponse{}
		return b.site.Call(b.ctx, t2, st, "status") == nil && voters(st) == 3
	})
	b.revokeAndReadmit(t1, b.site.Targets[2], alice)
	t1.Kill()
	b.must(os.RemoveAll(t1.Dir + "/data"))
	_ = t1.Start()
	b.until(func() bool { return strings.Contains(t1.LogTail(5), "has already created a secondary site") })
	b.until(func() bool { return b.site.Call(b.ctx, t2, nil, "host", "revoke", "alice") == nil })
	b.until(func() bool {
		_, err := alice(host, "status")
		return err != nil
	})
	b.failsWith("revoked")(alice(t2, "renew"))
}

// revokeAndReadmit follows the advice that an operator gets after revoking the node n.
func (b *bed) revokeAndReadmit(at, n *site.Node, operator func(*site.Node, ...string) (string, error)) {
	b.must(b.site.Call(b.ctx, at, nil, "safeguards", "set", "--delay", "2d"))
	advice := "redoubt token create --role target --name " + n.Name
	out, err := operator(at, "host", "revoke", "target/"+n.Name, "--json")
	if b.must(err); !strings.Contains(out, advice) {
		b.Errorf("the command names no way back: %s", out)
	}
	await := func(revoked bool) {
		b.until(func() bool {
			st := &adminv1.GetStatusResponse{}
			return b.site.Call(b.ctx, at, st, "status") == nil && strings.Contains(st.String(), advice) == revoked &&
				slices.ContainsFunc(st.Cluster, func(c *adminv1.ClusterNode) bool { return c.Id == n.Name && c.Alive != revoked })
		})
	}
	await(true)
	_, err = b.setUp(n, "join", b.token(at, strings.Fields(advice)[3:]...), "--replace")
	b.must(err)
	await(false)
}

func voters(st *adminv1.GetStatusResponse) (n int) {
	for _, node := range st.GetCluster() {
		if node.GetVoter() {
			n++
		}
	}
	return n
}

// A site that was set up by hand gets an authority and replaces it, under load; then its source
// is revoked, and joins again.
func TestAuthorityUnderLoad(t *testing.T) {
	b := newBed(t)
	t1, host := b.site.Targets[0], b.site.Source
	b.until(func() bool { return b.site.Call(b.ctx, t1, nil, "host", "revoke", "operator/gone") == nil })
	b.failsWith("not signed by any root")("", b.site.Call(b.ctx, t1, nil, "site", "rotate"))
	clients := b.clients()
	for i := range 2 {
		file := fmt.Sprint(b.dir, "/site", i)
		_, err := b.site.Run(b.ctx, "ca", "delegate", "--ca", b.dir+"/ca", "--out", file)
		b.must(err)
		before, err := os.ReadFile(host.Dir + "/id/node.crt")
		b.must(err)
		b.must(b.site.Call(b.ctx, t1, nil, "site", "rotate", "--authority", file))
		b.until(func() bool {
			for range 10 {
				op := b.work.Next()
				b.must(op.Do(clients[op.Disk.ID]))
			}
			r := &adminv1.ListHostsResponse{}
			return b.site.Call(b.ctx, t1, r, "host", "list") == nil && r.Authority.RotationStep == 0
		})
		if after, _ := os.ReadFile(host.Dir + "/id/node.crt"); string(after) == string(before) {
			t.Fatal("the source has its old certificate")
		}
	}
	last := b.safe()

	revoked := &adminv1.HostResponse{}
	if b.must(b.site.Call(b.ctx, t1, revoked, "host", "revoke", host.Name)); len(revoked.Warnings) != 1 {
		t.Errorf("it has production, and the warnings are %q", revoked.Warnings)
	}
	b.wait(host, "the end of the stream", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if l := g.GetLink(); l.GetConnected() || !strings.Contains(l.String(), "revoked") {
			return fmt.Errorf("link %v", l)
		}
		return nil
	})
	b.change(20)
	b.judgePoint(t1, last)

	token := b.token(t1, "--name", host.Name)
	b.failsWith("revoked")(b.setUp(host, "join", token))
	_, err := b.setUp(host, "join", token, "--replace")
	b.must(err)
	b.judgePoint(t1, b.safe())
}
