package systest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// firewall stands in front of a daemon's port. While it is closed it hangs up on new connections.
type firewall struct {
	addr string
	open atomic.Bool
}

func (b *bed) firewallBefore(n *site.Node) *firewall {
	host, _, err := net.SplitHostPort(n.Addr)
	b.must(err)
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	b.must(err)
	b.Cleanup(func() { l.Close() })
	f := &firewall{addr: l.Addr().String()}
	go func() {
		for outside, err := l.Accept(); err == nil; outside, err = l.Accept() {
			go f.forward(outside, n.Addr)
		}
	}()
	return f
}

func (f *firewall) forward(outside net.Conn, to string) {
	defer outside.Close()
	if !f.open.Load() {
		return
	}
	inside, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	go func() {
		defer inside.Close()
		_, _ = io.Copy(inside, outside) // Either end may hang up.
	}()
	_, _ = io.Copy(outside, inside)
}

// dryRun runs a command with --dry-run. want lists the checks that are not ok, as "NAME RESULT".
func (b *bed) dryRun(n *site.Node, want string, args ...string) {
	b.Helper()
	cmd := exec.CommandContext(b.ctx, filepath.Join(binDir, "redoubt"), append(args, "--socket", n.AdminSocket(), "--json", "--dry-run")...)
	out, err := cmd.Output()
	r := &adminv1.CheckFailoverResponse{}
	if bad := protojson.Unmarshal(out, r); bad != nil {
		b.Fatalf("%v: %v, %v", args, bad, err)
	}
	var got []string
	for _, c := range r.Checks {
		if c.Result != "ok" && c.Name != "clients" && c.Name != "loss" { // Those depend on the moment.
			got = append(got, c.Name+" "+c.Result)
		}
	}
	code := 0
	if strings.Contains(want, "failed") {
		code = 4
	}
	if strings.Join(got, ", ") != want || r.Ready != (code == 0) || cmd.ProcessState.ExitCode() != code {
		b.Errorf("%v: want %q, got %v: %s", args, want, err, out)
	}
}

func hasReason(g *adminv1.Group, code string) bool {
	return slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return r.Code == code })
}

// What would stop a failover or a failback is known beforehand, and is refused with its true reason.
func TestChecksBeforeFailoverAndFailback(t *testing.T) {
	b := newBedOf(t, site.Options{Data: 1, Parity: 1}) // One of the three nodes may be drained.
	b.change(20)
	b.safe()
	source, prod, other := b.site.Source, b.site.Targets[0], b.site.Targets[1]
	do := func(args ...string) { b.Helper(); b.must(b.site.Call(b.ctx, prod, nil, args...)) }
	before := b.record(prod)
	b.dryRun(prod, "", "failover", "planned", groupName, "--node", other.Name)
	b.dryRun(prod, "", "failover", "unplanned", groupName)
	b.dryRun(prod, "point failed", "failover", "unplanned", groupName, "--at", "bookmark:none")
	b.dryRun(prod, "state failed", "failback", groupName)

	t.Log("a firewall keeps the site from connecting to the host")
	wall := b.firewallBefore(source)
	b.reconfigure(fmt.Sprintf("advertise: %q", source.Addr), fmt.Sprintf("advertise: %q", wall.addr))
	b.must(source.Stop(patience))
	b.must(source.Start())
	b.healthIs(prod, "Warning", "host-unreachable")
	b.healthIs(source, "Warning", "host-unreachable")
	b.dryRun(prod, "reachable warning", "failover", "planned", groupName)

	t.Log("a host that is off has one warning, and no planned failover waits for it")
	source.Kill()
	b.refusal(prod, "is not in contact", "failover", "planned", groupName)
	if _, g, err := b.site.Status(b.ctx, prod); err != nil || !hasReason(g, "silent") || hasReason(g, "host-unreachable") {
		t.Errorf("the health of a host that is off: %v, %v", g.GetHealth(), err)
	}
	if after := b.record(prod); !proto.Equal(before, after) {
		t.Fatalf("dry runs and a refusal changed\n%v\nto\n%v", before, after)
	}

	b.must(source.Start())
	r := &adminv1.PlannedFailoverResponse{}
	b.must(b.site.Call(b.ctx, prod, r, "failover", "planned", groupName, "--node", prod.Name))
	if !strings.Contains(strings.Join(r.Warnings, " "), "firewall-cmd") {
		t.Errorf("no warning names the firewall: %q", r.Warnings)
	}
	do("failover", "commit", groupName)
	plan := filepath.Join(b.dir, "plan")
	b.must(os.WriteFile(plan, []byte("{version: 1, name: p, stages: [{name: a, groups: [{name: g}]}]}"), 0o600))
	do("plan", "put", plan)
	do("plan", "run", "p", "--kind", "planned", "--direction", "failback", "--no-wait")
	b.refusal(other, "firewall-cmd", "failback", groupName)
	b.until(func() bool {
		run := &adminv1.PlanRun{}
		b.must(b.site.Call(b.ctx, prod, run, "plan", "status", "p/1"))
		return run.State == "stopped" && strings.Contains(run.String(), "firewall-cmd")
	})
	do("plan", "cancel", "p/1")

	t.Log("a drain of the serving node does not keep production from failing back")
	do("node", "drain", prod.Name, "--no-wait")
	wall.open.Store(true)
	b.wait(other, "the drain to move production", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if p := g.GetProduction(); p.GetFrom() != prod.Name || g.GetState() != "ReverseReplicating" {
			return fmt.Errorf("%s, %v", g.GetState(), p)
		}
		return nil
	})
	do("node", "drain", prod.Name, "--cancel")
	b.dryRun(other, "", "failback", groupName)
	do("failback", groupName)
	b.healthIs(prod, "Normal", "")
}

// An election is waited for. Without a quorum, an order is refused and forgotten, and what only
// reads is answered.
func TestOrdersWithoutAQuorum(t *testing.T) {
	b := newBed(t)
	b.change(20)
	b.safe()
	var leader *site.Node
	b.wait(b.site.Targets[0], "a leader", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		for _, n := range b.site.Targets {
			if slices.ContainsFunc(st.GetCluster(), func(c *adminv1.ClusterNode) bool { return c.Leader && c.Id == n.Name }) {
				leader = n
				return nil
			}
		}
		return errors.New("there is none")
	})
	left := b.other(leader)
	leader.Kill()
	b.must(b.site.Call(b.ctx, left, nil, "retention", "pin", groupName, "during-election"))
	before := b.record(left)
	for _, n := range b.site.Targets {
		if n != left && n != leader {
			n.Kill()
		}
	}
	for _, order := range [][]string{{"failover", "unplanned", groupName}, {"group", "pause", groupName}} {
		b.refusal(left, "nothing was changed or queued", order...)
	}
	b.dryRun(left, "quorum failed", "failover", "unplanned", groupName)
	for _, question := range [][]string{{"host", "list"}, {"policy", "list"}, {"link", "list"}, {"retention", "show", groupName}, {"plan", "list"}, {"vm", "map"}} {
		b.must(b.site.Call(b.ctx, left, nil, question...))
	}
	b.refusal(b.site.Source, "unavailable", "group", "unprotect", groupName)

	b.must(leader.Start())
	b.must(b.site.Call(b.ctx, left, nil, "retention", "unpin", groupName, "during-election"))
	if after := b.record(left); !proto.Equal(before, after) {
		t.Errorf("refused orders changed\n%v\nto\n%v", before, after)
	}
}

func TestJoinWarnsOfAFirewall(t *testing.T) {
	b := bareBed(t)
	node, host := b.site.Targets[0], b.site.Source
	b.enrol(node, "site", "init")
	wall := b.firewallBefore(host)
	join := []string{"join", b.token(node, "--role", "source", "--approved"), "--advertise", wall.addr}
	wall.open.Store(true)
	b.enrol(host, join...)
	for _, open := range []bool{true, false} {
		wall.open.Store(open)
		out, err := exec.CommandContext(b.ctx, filepath.Join(binDir, "redoubt"), append(join, "--config", host.Config(), "--identity", host.Dir+"/id")...).CombinedOutput()
		if warns := strings.Contains(string(out), "t1 cannot connect to this host at "+wall.addr); err != nil || warns == open {
			t.Errorf("firewall open: %t; join: %v: %s", open, err, out)
		}
	}
}
