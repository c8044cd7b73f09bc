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

// One command changes the policy of all groups of two hosts. One host is off, and gets it when
// it returns. The judge is each journal's own size. `make policies GROUPS=1000`.
func TestPolicyReachesAllGroups(t *testing.T) {
	n := rounds(10)
	few := max(n/10, 1)
	b := newPolicyBed(t, "")
	defer func() { verdict(t, "%d groups, %d of them on a host that was off", n, few) }()
	b.say(b.node, "policy", "put", b.file("{name: all, journal: {max: 8MiB, segment: 1MiB}}"))
	on, off := b.host("on", n-few), b.host("off", few)
	b.applied(n, n)
	b.journals(on, n-few, 8<<20)
	b.journals(off, few, 8<<20)

	off.Kill()
	next := b.file("{name: all, journal: {max: 12MiB, segment: 1MiB}, retention: 'every=90d'}")
	b.has(b.say(b.node, "policy", "dry-run", next), fmt.Sprint("groups that would change: ", n), "off0 off journal.max 8MiB 12MiB")
	b.has(b.say(b.node, "policy", "put", next), "version 2")
	b.applied(n-few, n)
	b.journals(on, n-few, 12<<20)
	b.has(b.say(b.node, "policy", "status"), "off0 off journal.max all@2 pending: currently 8MiB")
	b.shows(b.node, "every=90d,bookmarks=60d (by site policy)", "retention", "show", "off0")

	b.must(off.Start())
	b.applied(n, n)
	b.journals(off, few, 12<<20)

	for _, n := range append([]*site.Node{on, off}, b.site.Targets...) {
		n.Kill()
	}
	b.must(off.Start()) // with what it has kept
	b.journals(off, few, 12<<20)
}

// The commands of docs/guides/policies.md, with every subject of a policy.
func TestPolicyFromPutToDelete(t *testing.T) {
	b := newPolicyBed(t, scripts(t, map[string]string{"fine": "exit 0\n"}))
	const gold = `name: gold
match: {hosts: {env: prod}, groups: {tier: gold}}
journal: {max: 16MiB, segment: 1MiB, on_full: block}
redundancy: {data: 1, parity: 2}
retention: every=90d
bookmark_every: 1h
verify: {every: 7d}
checks: [{script: fine}]
link: {limit: 50MiB, first_copy: now}
nbd: {clients: [vm1]}
`
	b.refuses("exit status 2", "policy", "validate", b.file("{name: p, hooks: {scripts: /tmp}}"))
	b.say(b.node, "policy", "put", b.file("{name: base, journal: {max: 8MiB, segment: 1MiB, full_wait: 5s}, retention: every=1h}"))
	b.say(b.node, "policy", "put", b.file(gold))
	b.say(b.node, "host", "label", "h", "env=prod")
	h := b.host("h", 0)
	b.eventually("the host's policies", func() error { _, err := os.Stat(filepath.Join(h.Dir, "data", "policies")); return err })
	b.shows(h, "h", "status")
	b.say(h, "protect", b.image("db"), "--group", "db", "--label", "tier=gold", "--set", "nbd.listen=127.0.0.1:0")
	b.applied(1, 1)
	b.journals(h, 1, 16<<20)
	b.has(b.say(b.node, "policy", "explain", "db"), "gold@1 0 yes the host is labelled env=prod, and the group is labelled tier=gold", "gold takes precedence by matching more labels",
		"journal.full_wait base@1 5s applied", "redundancy.parity gold@1 2 applied", "link.limit gold@1 50MiB applied")
	b.say(b.node, "host", "rename", "h", "alias")
	b.has(b.say(b.node, "host", "label", "alias"), "env=prod")
	b.has(b.say(b.node, "check", "list", "db"), "fine")
	b.has(b.say(h, "disk", "list"), "nbds://")

	b.say(h, "group", "set", "db", "journal.max=256MiB")
	for _, n := range []*site.Node{h, b.node} {
		b.shows(n, "journal.max gold@1 16MiB deviation: currently 256MiB (set on the host)", "policy", "explain", "db")
	}

	b.say(b.node, "policy", "put", b.file(strings.Replace(gold, "segment: 1MiB", "segment: 2MiB", 1)), "--replaces", "1")
	b.shows(b.node, "journal.segment gold@2 failed", "policy", "status")
	b.has(b.say(b.node, "policy", "put", b.file(b.say(b.node, "policy", "show", "gold", "--version", "1"))), "version 3")

	b.refuses("shortens the retention of group db", "policy", "delete", "gold")
	b.refuses("exit status 4", "host", "label", "h", "env-")
	b.say(h, "group", "set", "db", "--label", "tier=tin")
	b.shows(b.node, "retention base@1 held", "policy", "status")
	b.has(b.say(b.node, "retention", "show", "db"), "every=90d")
	b.say(b.node, "policy", "accept", "db")
	b.shows(b.node, "every=1h,", "retention", "show", "db")

	b.say(b.node, "policy", "delete", "gold")
	b.refuses("--version 3", "policy", "show", "gold")
	b.has(b.say(b.node, "policy", "versions", "gold"), "yes")
	b.has(b.say(b.node, "policy", "list"), "APPLIED MATCHES base 1 0 all all 0/1 group db")
}

// policyBed is a running secondary site, to which a test adds hosts.
type policyBed struct {
	*bed
	node *site.Node // that operators ask
}

func newPolicyBed(t *testing.T, checks string) *policyBed {
	b := &policyBed{bed: &bed{T: t, ctx: accepting(t)}}
	var err error
	b.dir, err = os.MkdirTemp("", "pol")
	b.must(err)
	t.Cleanup(func() { os.RemoveAll(b.dir) })
	b.site, err = site.New(b.ctx, site.Options{BinDir: binDir, Dir: b.dir, Group: groupName, Checks: checks})
	b.must(err)
	t.Cleanup(b.end)
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.node = b.site.Targets[1]
	b.shows(b.node, "site=founded", "host", "label", "none", "site=founded")
	return b
}

// host starts a host with so many groups in its configuration.
func (b *policyBed) host(name string, groups int) *site.Node {
	b.Helper()
	model, ip := b.site.Source, site.NewLoopback()
	h := *model
	h.Name, h.Dir, h.Addr = name, filepath.Join(b.dir, name), strings.Replace(model.Addr, b.site.Loopback, ip, 1)
	b.must(os.Mkdir(h.Dir, 0o700))
	_, err := b.site.Run(b.ctx, "ca", "issue", "--ca", filepath.Join(b.dir, "ca"), "--out", filepath.Join(h.Dir, "id"), "--role", "source", "--name", name, "--host", ip)
	b.must(err)
	config, err := os.ReadFile(model.Config())
	b.must(err)
	head, _, _ := strings.Cut(string(config), "  groups:\n")
	head = strings.NewReplacer("name: "+model.Name, "name: "+name, model.Dir, h.Dir, model.Addr, h.Addr).Replace(head)
	var list []string
	for i := range groups {
		list = append(list, fmt.Sprintf("{name: %s%d, journal: {segment: 1MiB}, disks: [{name: a, path: %s}]}", name, i, b.image(fmt.Sprint(name, i))))
	}
	b.must(os.WriteFile(h.Config(), []byte(head+"  groups: ["+strings.Join(list, ",\n    ")+"]\n"), 0o600))
	b.must(h.Start())
	b.Cleanup(func() {
		if h.Kill(); b.Failed() {
			b.Logf("---- %s\n%s", name, h.LogTail(25))
		}
	})
	return &h
}

func (b *policyBed) image(name string) string {
	path := filepath.Join(b.dir, name+".img")
	b.must(os.WriteFile(path, []byte(strings.Repeat("data", 16<<10)), 0o600))
	return path
}

func (b *policyBed) file(text string) string {
	path := filepath.Join(b.TempDir(), "policy.yaml")
	b.must(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (b *policyBed) try(n *site.Node, args ...string) (string, error) {
	return b.site.Run(b.ctx, append([]string{"--socket", n.AdminSocket()}, args...)...)
}

func (b *policyBed) say(n *site.Node, args ...string) string {
	b.Helper()
	out, err := b.try(n, args...)
	b.must(err)
	return out
}

func (b *policyBed) refuses(why string, args ...string) {
	b.Helper()
	_, err := b.try(b.node, args...)
	b.has(fmt.Sprint(err), why)
}

// missingWords looks for words in a text, however wide its columns are.
func missingWords(text, words string) error {
	if !strings.Contains(strings.Join(strings.Fields(text), " ")+" ", words) {
		return fmt.Errorf("no %q in:\n%s", words, text[max(0, len(text)-3000):])
	}
	return nil
}

func (b *policyBed) has(text string, all ...string) {
	b.Helper()
	for _, words := range all {
		b.must(missingWords(text, words))
	}
}

func (b *policyBed) eventually(what string, ok func() error) {
	b.Helper()
	end := time.Now().Add(2*patience + time.Duration(rounds(0))*time.Second)
	for err := ok(); err != nil; err = ok() {
		if time.Now().After(end) {
			b.Fatalf("%s: %v", what, err)
		}
		time.Sleep(300 * time.Millisecond)
	}
}

// shows waits until a command prints the words.
func (b *policyBed) shows(n *site.Node, words string, args ...string) {
	b.Helper()
	b.eventually(strings.Join(args, " "), func() error {
		out, err := b.try(n, args...)
		if err != nil {
			return err
		}
		return missingWords(out, words)
	})
}

func (b *policyBed) applied(groups, of int) {
	b.Helper()
	b.shows(b.node, fmt.Sprintf("comply with their policies: %d of %d ", groups, of), "policy", "status")
}

// journals does not wait for the size: only for the host to answer.
func (b *policyBed) journals(h *site.Node, groups int, size uint64) {
	b.Helper()
	st := &adminv1.GetStatusResponse{}
	b.eventually("status of "+h.Name, func() error { return b.site.Call(b.ctx, h, st, "status") })
	for _, g := range st.Groups {
		if g.GetJournal().GetMaxBytes() == size {
			groups--
		}
	}
	if groups != 0 {
		b.Fatalf("%d journals of %s do not have %d bytes", groups, h.Name, size)
	}
}
