package sitesettings

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/policy"
)

// secretOf makes up a valid secret for a name.
func secretOf(name string) string {
	switch {
	case strings.Contains(name, "missing"):
		return ""
	case strings.HasSuffix(name, ".key"):
		return "whsec_hunter2" + strings.Repeat("A", 25)
	case strings.HasSuffix(name, ".chap"), strings.Contains(name, "share."):
		return "hunter2hunter2"
	case strings.HasSuffix(name, "url"), strings.HasSuffix(name, "WEBHOOK"):
		return "https://chat.example.org/hunter2"
	}
	return "hunter2"
}

func parse(text string) (*File, error) {
	return Parse([]byte(text), Secrets{Env: secretOf, File: func(name string) (string, error) {
		if secretOf(name) == "" {
			return "", fs.ErrNotExist
		}
		return secretOf(name), nil
	}})
}

func example(t testing.TB) string {
	b, err := os.ReadFile("../../../packaging/examples/site/site.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func mustParse(t *testing.T, text string) *File {
	t.Helper()
	f, err := parse(text)
	if err != nil {
		t.Fatalf("%v in:\n%s", err, text)
	}
	return f
}

// export returns the export of a site that has exactly the file's settings.
func export(t *testing.T, f *File) string {
	t.Helper()
	s := Site{Settings: f.Settings}
	s.Archive, s.OpenChannels = new(or(f.Archive, Archive{})), nil
	for _, q := range f.OpenChannels {
		redacted, _ := alert.Redact(q)
		s.OpenChannels = append(s.OpenChannels, redacted)
	}
	text, err := s.Export()
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestTheExampleMeansTheSameAsEditorsSaveIt(t *testing.T) {
	text := example(t)
	f := mustParse(t, text)
	gold, err := policy.Parse(f.Policies[0])
	if err != nil || gold.Match.Groups["tier"] != "gold" || gold.Values["verify.every"] == "" || !f.Complete {
		t.Errorf("the merged policy is %+v, %v; complete: %v", gold, err, f.Complete)
	}
	want := export(t, f)
	if strings.Contains(want, "hunter2") {
		t.Errorf("the export has a secret:\n%s", want)
	}
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	for _, variant := range []string{crlf, strings.ReplaceAll(text, "\n", "\r"), "\ufeff" + crlf, "---\n" + text + "\n# the end", strings.TrimSpace(text), strings.ReplaceAll(text, "\n", " # why\n"), want} {
		if f := mustParse(t, variant); export(t, f) != want || !f.Complete {
			t.Errorf("complete: %v; got\n%s\nwant\n%s", f.Complete, export(t, f), want)
		}
	}
}

func TestTheHostsOfAChannelMayBeAList(t *testing.T) {
	for given, want := range map[string]string{"[a, b]": "a,b", "'a,b'": "a,b", "[]": "none"} {
		f := mustParse(t, "version: 1\nalerts: {channels: [{name: a, webhook: {file: url}, hosts: "+given+"}]}\n")
		if got := f.OpenChannels[0].Hosts; got != want {
			t.Errorf("%s means %q, want %q", given, got, want)
		}
	}
}

func TestATruncatedFileIsNotComplete(t *testing.T) {
	text := "version: 1\npolicies:\n  - name: a\n    description: |\n      more\n      ...\n  - name: b\nlinks: []\n..."
	for n := range len(text) {
		if f, err := parse(text[:n]); err == nil && f.Complete {
			t.Errorf("%q is complete", text[:n])
		}
	}
}

func TestAFaultNamesItsLine(t *testing.T) {
	text := example(t)
	for _, c := range []struct{ old, new, at, want string }{
		{"rpo: 30s", "rpo: soon", "", "policies[0].rpo"},
		{"rpo: 30s", "rpoo:\n      a: b", "rpoo", "did you mean rpo"},
		{"rpo: 30s", "rpo:", "", "has no value"},
		{"verify: {every: 7d}", "verify: {every: often}", "", "policies[1].verify.every"},
		{"name: standard", "name: gold # again", "", "used twice"},
		{"[{name: web}]", "[{name: web, hydrate: maybe}]", "", "plans[0].stages[1].groups[0].hydrate"},
		{"{file: secrets/ops.password}", "hunter2", "", "{file: PATH}"},
		{"secrets/ops.password", "missing", "", "create this file"},
		{"format: slack", "hosts: {a: b}", "", "a list such as"},
		{"CHAT_WEBHOOK", "missing", "", "not set"},
		{"CHAT_WEBHOOK", "'https://example.org/hunter2'", "", "{env: NAME}"},
		{"CHAT_WEBHOOK", "OTHER", "name: chat", "URL is not valid"},
		{"format: slack", "format: SLACK", "", "not a webhook format"},
		{"hold: 1m", "hold: 2h", "", "between 0s and 1h"},
		{"2MiB,", "2MB,", "", "links[0].limit"},
		{"10.1.0.0/24", "10.1.0.0", "subnet.", "mappings.subnet"},
		{"env: prod, site", "env: pr od, site", "", "hosts[0].labels.env"},
		{"lock: 14d", "retention: forever", "", "groups[0].retention"},
		{"max: 180d", "interval: 2h", "", "locks.interval"},
		{"https://s3.", "https://me:hunter2@s3.", "", "must not contain credentials"},
		{"\nversion: 1", "\nversion: 2\nnovelty: 1", "version: 2", "upgrade"},
		{"delay: 14d", "delay: 91d", "", "between 0s and 90d"},
		{"[alice, bob, keeper/carol]", "[alice]", "", "2 to 20 approvers"},
		{"keeper/carol", "viewer/carol", "", "operator or a keeper"},
		{"keeper/carol", "keeper/Bob", "", "twice"},
		{"tls://syslog", "http://me:hunter2@syslog", "", "not a syslog address"},
		{"{file: secrets/vcenter.password}", "hunter2", "", "{file: PATH}"},
		{"{file: secrets/db.chap}", "hunter2", "", "{file: PATH}"},
		{"[192.0.2.10]", "[nowhere]", "group: db", "cannot use the portal"},
		{"rpo: 30s", "rpo: *nothing", "", "no anchor"},
		{"verify: {every: 7d}", "verify: *production # itself", "", "no anchor"},
		{"\nlocks:\n  max: 180d", "\nlocks: # lost", "locks: #", "found nothing"},
		{"\nlocks:\n  max: 180d", "\nlocks: # lost", "locks: #", "write {}"},
	} {
		bad := strings.Replace(text, c.old, c.new, 1)
		if c.at == "" {
			c.at = c.new
		}
		line := 1 + strings.Count(bad[:strings.Index(bad, c.at)], "\n")
		_, err := parse("\ufeff" + strings.ReplaceAll(bad, "\n", "\r\n"))
		faults, _ := errors.AsType[config.Faults](err)
		found := slices.ContainsFunc(faults, func(f config.Fault) bool { return f.Line == line && strings.Contains(f.String(), c.want) })
		if !found || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v; want %q in line %d, and no secret", c.new, err, c.want, line)
		}
	}
}

func TestOversizedFilesAreRefused(t *testing.T) {
	bomb := func(format string) string {
		text := "version: 1\nx-0: &a0 {name: a}\n"
		for i := range 60 {
			text += fmt.Sprintf("x-%[1]d: &a%[1]d "+format+"\n", i+1, i)
		}
		return text + "policies: [*a60]\n"
	}
	for text, want := range map[string]string{
		bomb("[*a%[2]d, *a%[2]d]"):                                "aliases written out",
		bomb("{<<: [*a%[2]d, *a%[2]d]}"):                          "aliases written out",
		"version: " + strings.Repeat("&a ", 100):                  "nested too deeply",
		"version: " + strings.Repeat("[", 100):                    "nested too deeply",
		"version: 1" + strings.Repeat("\n", MaxFile):              "larger than 1MiB",
		"hosts:\n" + strings.Repeat("-\n- a:\n- {a, b: }\n", 200): "entries have no value",
		"# nothing\n": "empty",
	} {
		if _, err := parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got %v, want %q", text, err, want)
		}
	}
}

func TestCheckNeedsNoSiteAndNoSecrets(t *testing.T) {
	text := example(t)
	for _, valid := range []string{text, export(t, mustParse(t, text)),
		"version: 1\nalerts: {channels: [{name: a, webhook: {file: u}, key: {env: K}, ca: {file: c}}, {name: b, heartbeat: {file: u}}]}\n..."} {
		if complete, err := Check([]byte(valid)); err != nil || !complete {
			t.Errorf("complete: %v, error: %v, in:\n%s", complete, err, valid)
		}
	}
	for _, c := range []struct{ old, new, want string }{
		{"rpo: 30s", "rpo: soon", "policies[0].rpo"},
		{"{env: CHAT_WEBHOOK}", "hunter2", "{env: NAME}"},
		{"format: slack", "format: irc", "not a webhook format"},
		{"lock: 14d", "lock: 181d", "locks.max"},
		{"rate: 20MiB", "rate: 20KiB", "rate is out of range"},
		{"links:\n", "links:\n  - {name: twin, limit: 1MiB, labels: {site: berlin}}\n", "the same hosts"},
	} {
		if _, err := Check([]byte(strings.Replace(text, c.old, c.new, 1))); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.new, err, c.want)
		}
	}
}

// The first format had no links, mappings or archive, and programs of that time ignore those fields.
func TestSettingsOfAnEarlierVersionOpen(t *testing.T) {
	const stored = `{"site_settings":1,"site":"a","policies":null,"labels":{},"plans":null,"retention":{},"locks":{},"lock_max":0,"lock_grace":259200000000000,` +
		`"lock_interval":60000000000,"channels":{"count":0,"recovery":"","key":null,"sealed":null},"alert_hold":30000000000,"alert_repeat":0}`
	var s Settings
	var before, after map[string]any
	err := errors.Join(json.Unmarshal([]byte(stored), &s), json.Unmarshal([]byte(stored), &before))
	again, _ := json.Marshal(s)
	if err := errors.Join(err, json.Unmarshal(again, &after)); err != nil || s.Format != format || s.Links != nil || s.LockMax == nil {
		t.Fatalf("%+v, %v", s, err)
	}
	for key, want := range before {
		if !reflect.DeepEqual(after[key], want) {
			t.Errorf("%s is written as %v, want %v", key, after[key], want)
		}
	}
}

func TestRestoreWithholdsProgramsAndFiles(t *testing.T) {
	s := Settings{Mapping: map[string]string{"emulator": "/tmp/x", "cpus": "2"}, GroupMappings: map[string]map[string]string{"db": {"path./a": "/etc"}}}
	if manual := s.withholdFiles(); len(manual) != 2 || len(s.Mapping) != 1 || len(s.GroupMappings["db"]) != 0 {
		t.Errorf("%+v is restored, and %q is not", s, manual)
	}
}

// FuzzParse checks that the export of any valid file is valid, and means the same.
func FuzzParse(f *testing.F) {
	f.Add(example(f))
	f.Add("version: 1\nalerts: {channels: [{name: a, webhook: {file: url}, user: u, password: {env: P}}, {name: b, heartbeat: {file: url}}, {name: c, command: x}]}\n")
	for _, text := range []string{`"null"`, `007`, `"a: b # c"`, `"one\ntwo\n"`, `"one\n  two"`, `"\t\"\\ é\u2028"`, `"- a"`, `"<<"`, `""`, `"a:"`, `.inf`} {
		f.Add("version: 1\narchive: {bucket: /a}\npolicies: [{name: a, description: " + text + "}]\n")
	}
	f.Fuzz(func(t *testing.T, text string) {
		file, err := parse(text)
		if err != nil {
			return
		}
		var given struct {
			Version  int           `yaml:"version"`
			Policies []config.Tree `yaml:"policies"`
		}
		_, _ = config.DecodeWithAnchors([]byte(text), &given, func() config.Faults { return nil }) // Its other keys are unknown here.
		for i, want := range given.Policies {
			if _, got := namedTree(file.Policies[i]); !reflect.DeepEqual(got, want) {
				t.Errorf("the policy %+v is stored as %+v", want, got)
			}
		}
		first := export(t, file)
		if second := export(t, mustParse(t, first)); second != first {
			t.Errorf("the export\n%s\nbecomes\n%s", first, second)
		}
	})
}
