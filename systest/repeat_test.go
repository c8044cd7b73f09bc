package systest

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// A repeater runs commands at one daemon, and checks their exit codes and the field "changed".
type repeater struct {
	*bed
	target []string // the flags that address the daemon
}

func (b *bed) repeaterAt(n *site.Node) repeater {
	return repeater{b, []string{"--socket", n.AdminSocket()}}
}

// expect runs a command, in which DIR stands for the test's directory, and returns its JSON.
func (r repeater) expect(command string, code int, changed bool) (doc map[string]any) {
	r.Helper()
	args := strings.Fields(strings.ReplaceAll(command, "DIR", r.dir))
	out, err := r.site.Run(r.ctx, slices.Concat(args, r.target, []string{"--json"})...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == code {
		return nil
	} else if err != nil || code != 0 {
		r.Errorf("%s: got %v, want exit code %d", command, err, code)
	} else if r.must(json.Unmarshal([]byte(out), &doc)); doc["changed"] != changed {
		r.Errorf("%s: changed is %v, want %v", command, doc["changed"], changed)
	}
	return doc
}

// twice runs a command that changes something, and then again. code is the second exit code.
func (r repeater) twice(command string, code int) {
	r.Helper()
	r.expect(command, 0, true)
	r.again(command, code)
}

func (r repeater) again(command string, code int) {
	r.Helper()
	if r.expect(command, code, false); code != 0 {
		r.expect(command+" --if-needed", 0, false)
	}
}

// refused checks that --if-needed does not hide a refusal.
func (r repeater) refused(command string, code int) {
	r.Helper()
	r.expect(command+" --if-needed", code, false)
}

func TestSettingsCommandsCanBeRepeated(t *testing.T) {
	b := bareBed(t)
	t1, h := b.site.Targets[0], b.site.Source
	node, host := b.repeaterAt(t1), b.repeaterAt(h)
	write := func(name, text string) { b.must(os.WriteFile(filepath.Join(b.dir, name), []byte(text), 0o600)) }
	setUp := func(n *site.Node) repeater {
		return repeater{b, []string{"--name", n.Name, "--listen", n.Addr, "--config", n.Config(), "--identity", n.Dir + "/id", "--data-dir", n.Dir + "/data", "--run-dir", n.Dir + "/run"}}
	}
	show := func(n *site.Node) (m struct {
		Joined, Running bool
		Authorities     []string
	}) {
		out, err := b.site.Run(b.ctx, "site", "show", "--json", "--config", n.Config())
		b.must(err)
		b.must(json.Unmarshal([]byte(out), &m))
		return m
	}
	start := func(n *site.Node) {
		b.must(n.Start())
		b.until(func() bool { _, err := os.Stat(n.AdminSocket()); return err == nil })
	}

	// Each daemon gets its first command as soon as it has a socket.
	key, _ := setUp(t1).expect("site init", 0, true)["recovery_key"].(string)
	write("key", key)
	start(t1)
	node.twice("key verify --key DIR/key", 0)
	setUp(t1).expect("site init --if-needed", 0, false)
	setUp(t1).expect("site init", 0, true) // It creates tokens.
	if show(h).Joined {
		t.Error("the host has joined too early")
	}
	setUp(h).twice("join "+b.token(t1, "--approved"), 0)
	for _, name := range []string{"a", "b", "c"} {
		b.must(site.MakeRaw(filepath.Join(b.dir, name), 1<<20, 1))
	}
	start(h)
	host.twice("protect DIR/a --group g", 0)
	if got := show(h); !got.Joined || !got.Running || len(got.Authorities) != 1 || !slices.Equal(got.Authorities, show(t1).Authorities) {
		t.Errorf("the host shows %+v, and the node %+v", got, show(t1))
	}
	b.eventually("a recovery point", func() bool { return b.site.Call(b.ctx, t1, nil, "retention", "pin", "g", "first") == nil })

	host.again("group create g DIR/a", 4)
	host.refused("group create g DIR/b", 4)
	host.refused("group create g DIR/a --label a=b", 4)
	host.twice("group set g --label a=b", 0)
	host.again("disk grow g a", 0)
	host.again("disk remove g b", 3)
	host.refused("disk remove nosuch b", 3)
	node.twice("group pause g", 4)
	node.refused("group protect g", 4)
	node.twice("group resume g", 4)
	node.refused("group pause nosuch", 3)
	b.inStateAt(h, "Protected")
	host.twice("group pause g", 0)
	b.inStateAt(t1, "Paused")
	host.expect("group resume g", 0, true) // A host may send its request twice, so only the first result is certain.

	write("policy", "name: gold\nbookmark_every: 1h\n")
	write("plan", "version: 1\nname: shop\nstages: [{name: all, groups: [{name: g}]}]\n")
	write("url", "http://"+t1.Addr+"/hook") // No alert lasts for the hold time.
	b.must(os.Mkdir(b.dir+"/archive", 0o700))
	settings := []string{"alert setup --hold 1h", "alert setup --webhook DIR/url --hosts none", "archive setup --bucket DIR/archive", "retention lock-settings --max 80d",
		"policy put DIR/policy", "plan put DIR/plan", "link set wan 10MiB", "vm map network.a=bridge:b", "host label " + h.Name + " a=b", "node add t9 --no-wait", "host revoke client/x"}
	removals := []struct {
		command string
		code    int
	}{{"alert remove webhook", 3}, {"archive remove", 4}, {"policy remove gold", 3}, {"plan remove shop", 3}, {"link remove wan", 3},
		{"vm map --unset network.a", 3}, {"node remove t9", 3}, {"host remove client/x", 3}}
	for _, command := range settings {
		node.twice(command, 0)
	}
	if out, err := b.site.Run(b.ctx, "alert", "setup", "--webhook", b.dir+"/url", "--hosts", "none", "--socket", t1.AdminSocket()); !strings.Contains(out, "is unchanged") {
		t.Errorf("the same channel again: %s, %v", out, err)
	}
	b.failsWith("absolute path")("", b.site.Call(b.ctx, t1, nil, "archive", "setup", "--bucket", "archive"))
	node.twice("archive setup --bucket DIR/archive --rate 1MiB", 0)
	for _, r := range removals {
		node.twice(r.command, r.code)
	}
	node.twice("host rename "+h.Name+" other", 4)
	node.twice("retention lock g 1d", 0)
	node.twice("retention unlock g", 3)
	node.twice("retention pin g p", 0)
	node.refused("retention unpin nosuch p", 3)
	for _, command := range []string{"key init", "events forward off", "events forward", "policy accept g"} {
		node.again(command, 0)
	}
	node.again("vcenter disconnect", 4)
	node.again("node add "+t1.Name, 4)

	// A command that waits for the delay or for approval is stored once.
	pending := func(want int) {
		t.Helper()
		if held := b.heldRequests(t1); len(held) != want {
			t.Fatalf("want %d requests, got %v", want, held)
		}
	}
	node.twice("retention set g every=1s,1m=1h", 0)
	node.twice("retention unpin g p", 3)
	node.twice("safeguards set --delay 1d", 0)
	pending(3)
	node.twice("request cancel "+b.heldRequests(t1)[0].Id, 4)
	node.twice("request cancel --all", 0)
	node.twice("group unprotect g", 4)
	node.refused("group resume g", 4)
	node.twice("group unprotect g --delete-points", 0)
	node.twice("group forget g", 0)
	pending(2)
	node.expect("request cancel --all", 0, true)
	b.inStateAt(h, "Unprotected")
	host.twice("group remove g", 3)

	settings = settings[:4] // These need approval.
	for _, command := range settings {
		b.must(b.site.Call(b.ctx, t1, nil, strings.Fields(strings.ReplaceAll(command, "DIR", b.dir))...))
	}
	person := func(name string) repeater {
		r := repeater{b, []string{"--server", t1.Addr, "--identity", filepath.Join(b.dir, name)}}
		r.twice("join "+b.token(t1, "--role", "operator", "--name", name), 0)
		return r
	}
	alice, bob := person("alice"), person("bob")
	alice.twice("safeguards set --approvers alice,bob", 0)
	_, err := b.site.Run(b.ctx, append([]string{"approve", b.heldRequests(t1)[0].Id}, bob.target...)...)
	b.must(err)
	b.requestsEnd(t1, "SetSafeguards done")
	b.must(b.site.Call(b.ctx, t1, nil, "safeguards", "set", "--approvers", "alice,bob")) // Root's first call ends their probation.
	for _, command := range append(settings, "safeguards set --approvers alice,bob", "host approve bob") {
		node.again(command, 0)
	}
	for _, command := range []string{"alert remove nosuch", "vcenter disconnect", "retention unlock g", "node remove t9", "node add " + t1.Name} {
		node.again(command, 4)
	}
	pending(0)
	changes := []string{"alert setup --hold 5m", "alert setup --webhook DIR/url --hosts all", "archive setup --bucket DIR/archive --rate 2MiB", "retention lock-settings --max 9d", "alert remove webhook", "archive remove"}
	for _, command := range slices.Concat(changes, changes) {
		node.refused(command, 4)
	}
	pending(len(changes))
	node.expect("request cancel --all", 0, true) // Otherwise, setting a value again would cancel its change.
	for _, command := range settings {           // None of the changes has taken effect.
		node.again(command, 0)
	}
	// An operator cannot tell a right secret from a wrong one.
	alice.refused("alert setup --webhook DIR/url --hosts none", 4)
}
