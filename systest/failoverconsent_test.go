package systest

import (
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const consentPlan = `version: 1
name: p
stages:
  - name: s
    pre: [{name: stop, script: nothing, node: t1}]
    groups: [{name: h}]
`

// Without a terminal, no failover, failback, cleanup or plan cuts off a client unless that is accepted.
func TestFailoversNeedAcceptance(t *testing.T) {
	b := newPlanBed(t, map[string]string{"nothing": "true"})
	b.ctx = t.Context()
	host, t1, t2 := b.site.Source, b.site.Targets[0], b.site.Targets[1]
	connect := func(socket, export string) *oracle.Client {
		c, err := oracle.Dial(b.ctx, socket, export)
		b.must(err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	run := func(n *site.Node, line string, wantCode int, want string) {
		t.Helper()
		out, err := b.site.Run(b.ctx, append([]string{"--socket", n.AdminSocket()}, strings.Fields(line)...)...)
		code := 0
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			code, out = exit.ExitCode(), err.Error()
		}
		if code != wantCode || !strings.Contains(out, want) {
			t.Fatalf("redoubt %s: exit code %d, want %d and %q: %s", line, code, wantCode, want, out)
		}
	}

	a := b.disk(host, "a")
	atHost := connect(a.Socket, a.Export)
	run(t1, "failover planned g --dry-run", 0, "needs --yes")
	run(t1, "failover planned g", 4, "disk a is in use on "+host.Name)
	run(t1, "failover unplanned g", 4, "disk a is in use on "+host.Name)
	b.must(atHost.Write(sector("still served"), 0, true))
	run(t1, "failover planned g --yes", 0, "")
	atHost.Close()

	a = b.exportsOf(t1, "failover")[0].Disks[0]
	atNode := connect(a.Socket, a.Export)
	for _, line := range []string{"failover cancel g", "failover change g --at latest", "failback g --all-steps"} {
		run(t2, line, 4, "disk a is in use on "+t1.Name)
	}
	b.must(atNode.Close())
	run(t2, "failover cancel g", 0, "") // So the failback has not committed.

	run(t1, "failover test h", 0, "")
	tested := b.exportsOf(t1, "test")[0].Disks[0]
	inTest := connect(tested.Socket, tested.Export)
	run(t2, "failover cleanup h", 4, "disk b is in use on "+t1.Name)
	b.must(inTest.Close())
	run(t2, "failover cleanup h", 0, "")

	// The plan's script might stop the client, so only the step refuses.
	for _, x := range b.exportsOf(host, "production") {
		if x.Group == "h" {
			connect(x.Disks[0].Socket, x.Disks[0].Export)
		}
	}
	b.put(strings.Replace(consentPlan, "    pre: [{name: stop, script: nothing, node: t1}]\n", "", 1))
	run(t1, "plan run p --kind planned", 4, "disk b is in use")
	b.put(consentPlan)
	run(t1, "plan run p --kind planned", 1, "redoubt plan resume p/1")
	run(t2, "plan resume p/1", 4, "disk b is in use")
	run(t2, "plan resume p/1 --yes", 0, "")

	a = b.disk(host, "a")
	connect(a.Socket, a.Export)
	host.Kill()
	run(t1, "failover unplanned g", 0, "promoted")
}

// The only node crashes right after it has begun a planned failover, and a client connects before it is back.
func TestJobSparesALateClient(t *testing.T) {
	b := oneNodeBed(t)
	b.ctx = t.Context()
	t1 := b.site.Targets[0]
	b.settled()
	b.must(b.relay.Close()) // It is a client of the disks.
	env := t1.Env
	t1.Kill()
	t1.Env = append(slices.Clone(env), crashpoint.Env+"="+crashpoint.Step("planned-failover", "begin", "after"))
	b.must(t1.Start())
	b.until(func() bool {
		return b.site.Call(b.ctx, t1, nil, "failover", "planned", groupName) != nil && !t1.Alive()
	})
	b.killed(t1)

	late := b.qemuIO(b.disk(b.site.Source, "a"))
	t1.Env = env
	b.must(t1.Start())
	jobs := &adminv1.ListJobsResponse{}
	b.until(func() bool {
		return b.site.Call(b.ctx, t1, jobs, "job", "list", groupName) == nil && len(jobs.Jobs) == 1 && jobs.Jobs[0].Ended != nil
	})
	if j := jobs.Jobs[0]; !strings.Contains(j.Error, "qemu-io") || !late.writes() {
		t.Errorf("the job has not spared the client: %v", j)
	}
}
