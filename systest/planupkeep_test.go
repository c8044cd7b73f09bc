package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

const upkeepPlan = `version: 1
name: shop
node: t1 # in rack 4
stages:
  - name: s
    groups: [{name: g}]
    post:
      - {name: start, script: start, args: [hunter2]}
      - {name: ask, confirm: Does it work?, operators: [ann@example.org], on_error: stop}
`

// A site's only node is replaced. Its plan and its host follow, and nobody edits a file.
func TestPlansAndHostsFollowAReplacedNode(t *testing.T) {
	b := bareBed(t)
	host, t1, t2 := b.site.Source, b.site.Targets[0], b.site.Targets[1]
	run := func(as []string, args ...string) (string, error) { return b.site.Run(b.ctx, append(args, as...)...) }
	on := func(n *site.Node) []string { return []string{"--socket", n.AdminSocket()} }
	prints := func(as []string, want string, args ...string) string {
		t.Helper()
		out, err := run(as, args...)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("%v: %v; want %q in:\n%s", args, err, want, out)
		}
		return out
	}
	file := func(name, text string) string {
		path := filepath.Join(b.dir, name)
		b.must(os.MkdirAll(filepath.Dir(path), 0o700))
		b.must(os.WriteFile(path, []byte(text), 0o700))
		return path
	}
	install := func(n *site.Node) { file("scripts-"+n.Name+"/start", "#!/bin/sh\necho \"bad password $1\"; exit 1\n") }
	start := func(n *site.Node, args ...string) {
		_, err := b.setUp(n, args...)
		b.must(err)
		config, err := os.ReadFile(n.Config())
		b.must(err)
		dir := filepath.Dir(file("scripts-"+n.Name+"/.keep", ""))
		b.must(os.WriteFile(n.Config(), append(config, "scripts: "+dir+"\n"...), 0o600))
		b.must(n.Start())
		b.until(func() bool { return b.site.Call(b.ctx, n, nil, "token", "create") == nil })
	}
	shows := func(n *site.Node, want string, args ...string) {
		t.Helper()
		b.eventually(want, func() bool { out, _ := run(on(n), args...); return strings.Contains(out, want) })
	}
	start(t1, "site", "init")
	install(t1)
	b.enrol(host, "join", b.token(t1, "--approved"))
	prints(on(host), "", "protect", "a="+file("a.img", strings.Repeat("x", 1<<20)), "--group", "g")
	shows(t1, "Protected", "status", "g")
	prints(on(t1), "", "plan", "put", file("plan.yaml", upkeepPlan))
	prints(on(t1), "", "policy", "put", file("policy.yaml", "name: checked\nchecks: [{script: absent}]\n"))
	start(t2, "join", b.token(t1, "--role", "target", "--approved"))
	b.until(func() bool { out, _ := run(on(t1), "node", "list"); return strings.Count(out, "active") == 2 })

	prints(on(t1), "plan shop would still name node t1", "node", "remove", "t1", "--dry-run")
	replaced := &adminv1.ReplaceNodeResponse{}
	b.must(b.site.Call(b.ctx, t2, replaced, "node", "replace", "t1", "t2"))
	if len(replaced.Updated) != 1 || !strings.Contains(strings.Join(replaced.Warnings, ""), "the script start on t2") {
		t.Errorf("the replacement reports %v", replaced)
	}
	t1.Kill()
	prints(on(t2), strings.Replace(upkeepPlan, "t1", "t2", 1), "plan", "show", "shop")
	shows(t2, "recovery plan shop names something that the site lacks: on t2", "status")
	shows(t2, "plan-outdated", "events", "--json")

	// The host's configuration has only the old node's address.
	shows(host, "is no longer a node's", "doctor", "--json")
	b.must(host.Stop(time.Minute))
	b.must(host.Start())
	b.until(func() bool { return b.site.Call(b.ctx, host, nil, "bookmark", "g", "restarted") == nil })
	shows(t2, "restarted", "points", "g")

	// An old copy of the plan is stored again, and the host is lost.
	install(t2)
	prints(on(t2), "", "plan", "put", "--force", file("plan.yaml", upkeepPlan))
	prints(on(t2), `there is no secondary node "t1"`, "plan", "list")
	host.Kill()
	r := &adminv1.PlanRun{}
	b.must(b.site.Call(b.ctx, t2, r, "plan", "run", "shop", "--kind", "unplanned", "--no-wait"))
	b.until(func() bool {
		b.must(b.site.Call(b.ctx, t2, r, "plan", "status", "shop/1"))
		return r.Steps[2].State == "waiting"
	})
	if group, script := r.Steps[0], r.Steps[1]; group.State != "done" || script.Output != "bad password hunter2\n" || len(script.Warnings) != 1 {
		t.Fatalf("t2 has not taken the place of t1: %v", r)
	}

	person := func(role, name string) []string {
		dir := filepath.Join(b.dir, name)
		prints(nil, "", "join", b.token(t2, "--role", role, "--name", name), "--identity", dir)
		return []string{"--server", "https://" + t2.Addr, "--identity", dir}
	}
	bob, vera := person("operator", "bob"), person("viewer", "vera")
	b.failsWith("not one of the operators")(run(on(t2), "plan", "confirm", "shop/1", "s/post/ask"))
	b.failsWith("not one of the operators")(run(bob, "plan", "confirm", "shop/1", "s/post/ask", "--refuse"))
	b.must(b.site.Call(b.ctx, t2, nil, "plan", "confirm", "shop/1", "s/post/ask", "--refuse"))
	shows(t2, `"stopped"`, "plan", "list", "--json")
	shows(t2, `"stopped"`, "events", "--json")
	b.failsWith("not one of the operators")(run(bob, "plan", "resume", "shop/1", "--skip", "s/post/ask"))

	prints(bob, "hunter2", "plan", "show", "shop")
	for _, command := range []string{"plan show shop", "plan status shop/1 --json", "plan dry-run shop --json", "site export", "events --json", "status --json", "report"} {
		if out, err := run(vera, strings.Fields(command)...); out == "" && err == nil || strings.Contains(fmt.Sprint(out, err), "hunter2") {
			t.Errorf("%s shows a viewer: %s, %v", command, out, err)
		}
	}
	b.failsWith("is hidden")(run(on(t2), "site", "apply", file("site.yaml", prints(vera, "(hidden)", "site", "export"))))
	prints(vera, "", "events", "export", filepath.Join(b.dir, "events.json"))
	prints(vera, "", "events", "verify", filepath.Join(b.dir, "events.json"))
	prints(on(t2), "", "plan", "resume", "shop/1", "--skip", "s/post/ask", "--no-wait")

	shows(t2, "node t2 cannot run the recovery check absent", "status")
}
