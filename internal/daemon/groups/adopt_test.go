package groups

import (
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
	"github.com/redoubt-dr/redoubt/policy"
)

func TestRestoreTakesNoPathFromTheSite(t *testing.T) {
	b := newBed(t)
	w := &groupspec.Waiting{Name: "g", Reported: true, Spec: groupspec.Spec{
		Disks:  []groupspec.Disk{{Name: "g", Format: "raw"}},
		Labels: pairs("tier=gold", "env=prod"),
		Settings: pairs("journal.max=64MiB", "memory=32MiB", "hooks.scripts=/srv/hooks", "journal.dir=/srv/journal",
			"nbd.listen=127.0.0.1:1", "nbd.clients=", "of.a.newer.version=1"),
	}}
	s := b.spec("g", "memory=16MiB")
	s.Labels = pairs("env=test")
	rec, notes := b.r.restore(record{Spec: Spec{Name: "g"}}.with(Change{Spec: s}), w, Adoption{Required: true})
	b.must(b.r.check(rec))
	if !maps.Equal(rec.Labels, pairs("tier=gold", "env=test")) || rec.Disks[0].Format != "raw" ||
		!maps.Equal(rec.Settings, pairs("journal.max=64MiB", "memory=16MiB", "journal.segment=1MiB")) {
		t.Errorf("restored %+v", rec.Spec)
	}
	want := "redoubt group set g hooks.scripts=/srv/hooks journal.dir=/srv/journal nbd.clients= nbd.listen=127.0.0.1:1 of.a.newer.version=1"
	if len(notes) != 1 || !strings.HasSuffix(notes[0], want) {
		t.Errorf("notes %q, want %q", notes, want)
	}
}

func TestDiskContentMustFitTheGroup(t *testing.T) {
	b := newBed(t)
	image := func(name string, size int64, p []byte, at int64) Disk {
		d := b.image(name)
		b.must(os.Truncate(d.Path, size))
		f, err := os.OpenFile(d.Path, os.O_WRONLY, 0)
		b.must(err)
		defer f.Close()
		_, err = f.WriteAt(p, at)
		b.must(err)
		return d
	}
	empty, used := image("empty", 8<<30, make([]byte, 3<<20), 1<<30), image("used", 8<<30, []byte{1}, 8<<30-1)
	strict := Adoption{Required: true, OnlyEmpty: true}
	for _, c := range []struct {
		disks      []Disk
		failedOver bool
		how        Adoption
		refusal    string
	}{
		{[]Disk{empty}, true, strict, ""},
		{[]Disk{empty, used}, true, strict, "used.img holds data"},
		{[]Disk{{Path: "/dev/zero"}}, true, strict, "too large to check"},
		{[]Disk{used}, true, Adoption{Required: true}, ""},
		{[]Disk{empty, used}, false, strict, ""},
		{[]Disk{empty}, false, strict, "cannot fill them"},
		{[]Disk{used}, false, Adoption{Required: true}, "would not be copied to them"},
	} {
		err := checkContent(c.disks, &groupspec.Waiting{Name: "g", FailedOver: c.failedOver}, c.how)
		if c.refusal != "" {
			b.says(err, c.refusal)
		} else if err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// The example policy must apply to a group for which nothing else was set.
func TestExamplePolicyApplies(t *testing.T) {
	b := newBed(t)
	text, err := os.ReadFile("../../../packaging/policies/gold.yaml")
	b.must(err)
	p, err := policy.Parse(text)
	b.must(err)
	site := By(policy.Set{Host: p.Match.Hosts, Policies: []policy.Policy{*p}})
	g := resolve(b.r.cfg, record{Spec: Spec{Name: "db", Labels: p.Match.Groups}}.with(Change{Spec: Spec{Disks: []Disk{b.image("db")}}}), site)
	if len(g.Unapplied) > 0 || g.Settings["journal.max"].Value != "16GiB" {
		t.Errorf("not applied: %v; journal.max is %v", g.Unapplied, g.Settings["journal.max"])
	}
}

func TestRestoreWarnsOfDoubtfulDisks(t *testing.T) {
	b := newBed(t)
	rec := record{Spec: Spec{Name: "g"}}.with(Change{Spec: b.spec("g")})
	w := &groupspec.Waiting{Name: "g", Reported: true, Spec: groupspec.Spec{Disks: []groupspec.Disk{{Name: "logs", Path: rec.Disks[0].Path}}}}
	_, notes := b.r.restore(rec, w, Adoption{})
	for _, want := range []string{"a resynchronisation would make these disks the newest", "it was disk logs"} {
		if !strings.Contains(strings.Join(notes, "\n"), want) {
			t.Errorf("notes %q lack %q", notes, want)
		}
	}
}
