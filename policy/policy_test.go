package policy

import (
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/timeline"
)

func parse(t *testing.T, texts ...string) (out []Policy) {
	t.Helper()
	for _, text := range texts {
		p, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, *p)
	}
	return out
}

func example(t testing.TB) string {
	b, err := os.ReadFile("../packaging/policies/gold.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestExampleAsUsersSaveIt(t *testing.T) {
	text := example(t) + "nbd:\n  clients: [hypervisor1, hypervisor2]\n"
	want := map[string]string{
		"journal.max": "16GiB", "journal.on_full": "block", "redundancy.data": "2", "redundancy.parity": "1", "bookmark_every": "1h0m0s",
		"verify.every": "168h0m0s", "verify.rate": "32MiB", "nbd.clients": "hypervisor1,hypervisor2",
		"link.limit": "mon-fri 08:00-18:00 5MiB, 50MiB, Europe/Berlin", "link.first_copy": "now",
		"retention": "every=1h,1s=1d,1m=7d,1h=30d,1d=365d,bookmarks=60d", "checks": "e2fsck of latest every 1d",
	}
	block := strings.Replace(text, want["link.limit"], "|\n    mon-fri 08:00-18:00  5MiB\n    50MiB\n    Europe/Berlin", 1)
	for i, p := range parse(t, text, block, "\ufeff"+strings.ReplaceAll(block, "\n", "\r\n"), strings.Replace(text, "16GiB", "16384 MiB", 1)) {
		if !maps.Equal(p.Values, want) {
			t.Errorf("form %d: %v", i, p.Values)
		}
	}
}

func TestFaultsNameTheirLine(t *testing.T) {
	for text, want := range map[string]string{
		"journal: {dir: /etc}":                "journal.dir: unknown key",
		"hooks: {scripts: /tmp}":              "hooks: unknown key",
		"nbd: {listen: '127.0.0.1:1'}":        "nbd.listen: unknown key",
		"nbd: {clients: []}":                  "TLS off",
		"journal: {max: 4GB}":                 "journal.max",
		"journal: {on_full: drop}":            "track, block",
		"redundancy: {data: 4}":               "both data and parity",
		"retention: every=1d,1m=1h":           "must be longer than the previous one",
		"link: {limit: fast}":                 "link.limit",
		"match: {group: {a: b}}":              "groups",
		"match: {hosts: {env: ''}}":           "match.hosts.env",
		"match:":                              "expected nested keys",
		"checks: [{script: ../sh}]":           "checks[0].script",
		"checks: [{script: a}, {script: a}]":  "twice",
		"checks: [{script: a, every: 1s}]":    "out of range",
		"checks: [{script: a, at: tomorrow}]": "latest-app",
	} {
		_, err := Parse([]byte("name: p\n" + text + "\n"))
		if !errors.Is(err, redoubt.ErrInvalid) || !strings.HasPrefix(err.Error(), "2:") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestHostKeysNameNothingOnTheHost(t *testing.T) {
	for key := range new(text).forHost() {
		if config.HostOnly(key) || !slices.Contains(config.GroupKeys(), key) {
			t.Error(key)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(example(f)))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := Parse(b)
		if err != nil {
			return
		}
		delete(p.Values, KeyRetention)
		delete(p.Values, KeyChecks)
		if err := config.CheckSettings(p.Values); err != nil {
			t.Fatalf("no host would take it: %v", err)
		}
	})
}

func TestDecide(t *testing.T) {
	s := Set{Host: Labels{"env": "prod"}, Policies: parse(t,
		"{name: base, journal: {max: 1GiB, on_full: block}, bookmark_every: 1h, verify: {every: 1d}, checks: [{script: a}]}",
		"{name: prod, match: {hosts: {env: prod}}, journal: {max: 2GiB}, bookmark_every: 2h, verify: {every: 2d}}",
		"{name: gold, match: {groups: {tier: gold}}, bookmark_every: 3h, verify: {every: 3d}, checks: []}",
		"{name: urgent, priority: 1, verify: {every: 0s}}",
		"{name: lab, priority: 9, match: {hosts: {env: lab}}, journal: {max: 9GiB}}",
		"{name: tin, priority: 9, match: {groups: {tier: tin}}, journal: {max: 9GiB}}")}
	want := map[string]string{"journal.on_full": "base", "journal.max": "prod", "bookmark_every": "gold", "checks": "gold", "verify.every": "urgent"}
	why := []string{"the host lacks the label env=lab", "the group lacks the label tier=tin", "the policy applies to all groups", "the group is labelled tier=gold; urgent takes precedence by priority",
		"the host is labelled env=prod; gold takes precedence by name", "the policy applies to all groups; prod takes precedence by matching more labels"}
	gold, rng := Labels{"tier": "gold", "other": "x"}, seeded.Rand(t)
	for range 20 {
		rng.Shuffle(len(s.Policies), reflect.Swapper(s.Policies))
		for _, d := range []Decision{s.Decide(gold), s.Narrow().Decide(gold)} {
			if !maps.EqualFunc(d.By, want, func(p *Policy, name string) bool { return p.Name == name }) || d.By[KeyChecks] != nil && len(d.By[KeyChecks].Checks) != 0 {
				t.Fatal(d.By)
			}
		}
		if got := s.Decide(gold).Verdicts; !slices.EqualFunc(got, why, func(v Verdict, why string) bool { return v.Why == why }) {
			t.Fatal(got)
		}
	}
	if n := len(s.Narrow().Policies); n != 5 {
		t.Errorf("the host gets %d policies", n)
	}
}

func TestExplain(t *testing.T) {
	s := Set{Policies: parse(t, "{name: p, journal: {max: 1GiB, segment: 1MiB, on_full: block}, verify: {rate: 1MiB}}")}
	got := map[string]State{}
	for _, x := range s.Explain("h", "g", Group{
		Own:    map[string]string{"journal.on_full": "track", "link.limit": "1MiB"},
		Taken:  map[string]string{"journal.segment": "1MiB", "verify.rate": "2MiB", "bookmark_every": "1h0m0s"},
		Failed: map[string]string{"journal.max": "no room"},
	}).Settings {
		got[x.Key] = x.State
	}
	if !maps.Equal(got, map[string]State{"journal.on_full": Deviation, "journal.segment": Applied, "verify.rate": Pending, "bookmark_every": Pending, "journal.max": Failed}) {
		t.Error(got)
	}
}

func anyRetention(rng *rand.Rand) timeline.Policy {
	seconds := func(n int) time.Duration { return time.Duration(1+rng.IntN(n)) * time.Second }
	for {
		p := timeline.Policy{Every: seconds(20), Bookmarks: seconds(100)}
		for range rng.IntN(4) {
			p.Tiers = append(p.Tiers, timeline.Tier{Step: seconds(8), For: seconds(100)})
		}
		if p.Validate() == nil {
			return p
		}
	}
}

// The judge is the rule by which points are deleted.
func TestLengthenLosesNoPoint(t *testing.T) {
	rng := seeded.Rand(t)
	const now, step = int64(1000 * time.Second), int64(time.Second / 2)
	for range 3000 {
		from, to := anyRetention(rng), anyRetention(rng)
		got := Lengthen(from, to)
		if got.Validate() != nil || Shortens(from, got) || !Lengthen(got, to).Equal(got) || !got.Equal(from) && Shortens(to, got) {
			t.Fatalf("from %s to %s: %s", from, to, got)
		}
		for at := now - int64(from.Longest()); at < now; at += step {
			if a := (timeline.Aged{Time: at, Next: at + step}); len(from.Claims(a, now)) > 0 && len(got.Claims(a, now)) == 0 {
				t.Fatalf("%s keeps the point of %s ago, %s does not", from, time.Duration(now-at), got)
			}
		}
	}
}
