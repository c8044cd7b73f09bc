package systest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

// applied is the outcome of "site apply --json".
type applied struct {
	Changed  bool
	Settings []struct{ Setting, Result, Request string }
	code     int
	output   string
}

// apply runs "site apply" with the flags, which name the node to ask.
func (b settingsBed) apply(text string, flags ...string) (r applied) {
	b.Helper()
	cmd := exec.CommandContext(b.ctx, filepath.Join(binDir, "redoubt"), append([]string{"site", "apply", "--json", b.file("site.yaml", text)}, flags...)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, _ := cmd.Output() // The callers check the exit code.
	if r.code, r.output = cmd.ProcessState.ExitCode(), string(out)+stderr.String(); len(out) > 0 {
		b.must(json.Unmarshal(out, &r))
	}
	if strings.Contains(r.output, "hunter") {
		b.Errorf("the output has a secret: %s", r.output)
	}
	return r
}

// want checks the exit code and "changed". Each text is "RESULT SETTING", or a part of the output.
func (r applied) want(b settingsBed, code int, changed bool, texts ...string) applied {
	b.Helper()
	all := r.output
	for _, s := range r.Settings {
		all += s.Result + " " + s.Setting + "\n"
	}
	if r.code != code || r.Changed != changed || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(all, text) }) {
		b.Fatalf("exit code %d; want %d, changed %v and %q in:\n%s", r.code, code, changed, texts, all)
	}
	return r
}

func (b settingsBed) secrets(pairs ...string) {
	b.must(os.MkdirAll(filepath.Join(b.dir, "secrets"), 0o700))
	for pair := range slices.Chunk(pairs, 2) {
		b.file("secrets/"+pair[0], pair[1]+"\r\n")
	}
}

// person returns the flags with which someone of that role calls the first node.
func (b settingsBed) person(role, name string) []string {
	flags := []string{"--server", b.site.Targets[0].Addr, "--identity", filepath.Join(b.dir, name)}
	_, err := b.site.Run(b.ctx, append([]string{"join", b.token(b.site.Targets[0], "--role", role, "--name", name)}, flags...)...)
	b.must(err)
	return flags
}

func TestASiteIsSetUpFromOneFile(t *testing.T) {
	web := inbox.Web(t, inbox.Options{})
	secrets := []string{"chat.url", web.Addr + "/hunter2", "chat.key", "whsec_hunter2" + strings.Repeat("A", 25), "pager.url", web.Addr + "/hunter3"}
	one := newSettingsBed(t, nil, nil)
	one.secrets(secrets...)
	folder := filepath.Join(one.dir, "archive")
	one.must(os.Mkdir(folder, 0o700))
	const long, short = "every=1h,1s=2d,1m=4d,1h=400d,bookmarks=400d", "every=1m,bookmarks=1m"
	text := "\ufeff" + strings.ReplaceAll(fmt.Sprintf(`version: 1
x-prod: &prod {env: prod} # an anchor
policies:
  - {name: gold, match: {hosts: *prod}, retention: "%s"}
plans:
  - {version: 1, name: shop, stages: [{name: all, groups: [{name: %s}]}]}
alerts:
  hold: 47m # No channel delivers, so none has to wait for the delay.
  channels:
    - {name: chat, webhook: {file: secrets/chat.url}, key: {file: secrets/chat.key}}
    - {name: pager, webhook: {file: secrets/pager.url}, format: slack}
links: [{name: wan, limit: 90MiB, labels: *prod}]
mappings: {network.br0: "bridge:br-dr", subnet.10.0.0.0/24: 10.1.0.0/24}
hosts: [{name: %s, labels: *prod}]
groups: [{name: %[2]s, lock: 100d}]
locks: {max: 200d}
archive: {bucket: %[4]s, rate: 8MiB}
...
`, long, groupName, one.site.Source.Name, folder), "\n", "\r\n")
	edit := func(text, old, new string) string {
		t.Helper()
		if !strings.Contains(text, old) {
			t.Fatalf("no %q in:\n%s", old, text)
		}
		return strings.Replace(text, old, new, 1)
	}

	// One node. Neither a dry run nor a file with an error changes anything.
	b, local := one, []string{"--socket", one.site.Targets[0].AdminSocket()}
	empty := b.ok("site", "export")
	b.apply(empty, append(local, "--prune")...).want(b, 0, false)
	b.apply(text, append(local, "--dry-run")...).want(b, 4, true, "deferred lock of", "planned policy gold", "+ limit: 90MiB", "no host of this name yet", "cannot run yet")
	b.apply(edit(text, "pager.url", "lost"), local...).want(b, 2, false, "11:", "secrets/lost")
	b.apply(edit(text, "100d", "300d"), local...).want(b, 2, false, "15:", "allows locks from 1m to 200d")
	b.apply(edit(text, "8MiB", "8KiB"), local...).want(b, 2, false, "17:", "rate is out of range")
	if r := b.apply(edit(text, folder, filepath.Join(b.key, "not-a-folder")), local...); r.code == 0 || b.ok("site", "export") != empty {
		t.Fatalf("the site has changed, or the command has succeeded: %s", r.output)
	}
	b.apply(text, local...).want(b, 4, true, "applied archive", "deferred lock of "+groupName)
	b.apply(text, local...).want(b, 4, false)
	b.protectGroup()
	b.apply(text, local...).want(b, 0, true, "applied lock of "+groupName)
	exported := b.ok("site", "export")
	b.apply(exported, append(local, "--prune")...).want(b, 0, false)
	b.apply(edit(text, "lock: 100d", "mappings: {cpus: 2}"), local...).want(b, 4, false, "15:", "not a VM")
	const abandoned = "ends the maintenance of the archive"
	b.apply(edit(text, folder, folder+"2"), append(local, "--dry-run")...).want(b, 0, true, abandoned)
	b.apply("version: 1\narchive: {}\n...", append(local, "--dry-run", "--prune")...).want(b, 0, true, abandoned)
	_, fix, _ := strings.Cut(b.ok("site", "checklist"), "run redoubt archive now")
	fix, _, _ = strings.Cut(strings.NewReplacer("GROUP", groupName, "PERIOD", "1d").Replace(fix), ",")
	b.must(b.site.Call(b.ctx, b.site.Targets[0], nil, strings.Fields("archive now"+fix)...))
	b.site.Close()

	// Three nodes, of which the last is asked.
	b = newSettingsBed(t, nil, nil)
	b.secrets(secrets...)
	for _, n := range b.site.Targets[1:3] {
		b.enrol(n, "join", b.token(b.site.Targets[0], "--role", "target", "--name", n.Name))
	}
	b.protectGroup()
	local = []string{"--socket", b.site.Targets[2].AdminSocket()}
	pruning := append(slices.Clip(local), "--prune")
	b.apply(exported, local...).want(b, 0, true)
	if again := b.ok("site", "export"); again != exported || strings.Contains(again, "hunter") {
		t.Fatalf("the export\n%s\nbecame\n%s", exported, again)
	}
	b.apply(text, pruning...).want(b, 0, false)

	// Only those who may replace a secret can compare it.
	vera, alice, bob := b.person("viewer", "vera"), b.person("operator", "alice"), b.person("operator", "bob")
	b.secrets("pager.url", web.Addr+"/hunter4")
	b.apply(text, append(vera, "--dry-run")...).want(b, 0, false, "not compared")
	b.apply(text, vera...).want(b, 6, false)
	b.apply(edit(text, "200d", "300d"), alice...).want(b, 6, false, "16:")
	b.apply(text, alice...).want(b, 0, true, "applied alert channel pager", "unchanged alert channel chat", "a secret changes")
	b.eventually("the event of the comparison", func() bool {
		events := b.ok("events", "--json")
		if strings.Contains(events, "hunter") {
			t.Fatalf("the events have a secret: %s", events)
		}
		return strings.Contains(events, "the secret is not the stored one")
	})

	// Only --prune removes, and only from the sections of a complete file.
	const few = "version: 1\nlinks: []\nplans: []\nmappings: {network.br0: 'bridge:br-dr'}\n"
	b.apply(few, local...).want(b, 0, false)
	b.apply(few, pruning...).want(b, 2, false, "truncated")
	b.apply(few+"...", pruning...).want(b, 0, true, "applied bandwidth limit wan", "applied plan shop", "- subnet.10.0.0.0/24")
	b.apply(text, local...).want(b, 0, true, "unchanged policy gold", "unchanged archive", "unchanged alert channel chat", "unchanged labels of", "applied plan shop")

	// The delay and the second person apply, and each request is made once.
	shorter := edit(text, long, short)
	b.apply(edit(shorter, "47m", "49m"), local...).want(b, 4, false, "4:", "--shorten")
	b.apply(shorter, append(local, "--shorten")...).want(b, 4, true, "waiting policy gold")
	b.apply(shorter, local...).want(b, 4, false, "waiting protection from policies")
	b.ok("request", "cancel", "--all")
	b.apply(shorter, local...).want(b, 4, false, "waiting protection from policies")
	b.apply(text, local...).want(b, 0, true, "applied policy gold")
	as := func(person []string, args ...string) {
		_, err := b.site.Run(b.ctx, append(args, person...)...)
		b.must(err)
	}
	t1 := b.site.Targets[0]
	as(alice, "safeguards", "set", "--approvers", "alice,bob")
	as(bob, "approve", b.heldRequests(t1)[0].Id)
	b.requestsEnd(t1, "SetSafeguards done")
	b.secrets("pager.url", web.Addr+"/hunter5")
	guarded := edit(text, "47m", "49m")
	b.apply(guarded, alice...).want(b, 4, true, "waiting alert channel pager", "waiting alert timing")
	b.apply(guarded, alice...).want(b, 4, false, "waiting alert channel pager", "waiting alert timing")
	pending := b.heldRequests(t1)
	if len(pending) != 2 {
		t.Fatalf("the requests are %v, want two", pending)
	}
	for _, r := range pending {
		as(bob, "approve", r.Id)
	}
	b.eventually("the new timing", func() bool { return len(b.heldRequests(t1)) == 1 })
	b.apply(guarded, alice...).want(b, 0, true, "applied alert channel pager", "unchanged alert timing")
	b.apply(guarded, alice...).want(b, 0, false)

	// A channel stays until its successor exists, and a lock waits for its grace period.
	renamed := edit(edit(edit(guarded, "name: pager", "name: siren"), "200d", "200d, grace: 9d"), "100d", "150d")
	b.apply(renamed, pruning...).want(b, 4, true, "waiting alert channel siren", "waiting alert channel pager", "waiting lock settings", "waiting lock of")
	if pending = b.heldRequests(t1); len(pending) != 2 {
		t.Fatalf("the requests are %v, want those for the new channel and the lock settings", pending)
	}
}
