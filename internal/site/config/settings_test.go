package config

import (
	"maps"
	"reflect"
	"strings"
	"testing"
)

func TestSetReadsWhatValuesWrites(t *testing.T) {
	want := (&Config{DataDir: "/d"}).NewGroup("")
	want.NBD.Clients, want.Journal.Preallocate = []string{"a", "b"}, true
	var got Group
	for key, value := range want.Values() {
		if err := got.Set(key, value); err != nil {
			t.Fatal(err)
		}
	}
	if got.Set("journal.max", "lots") == nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %+v\nwant %+v", got, want)
	}
}

func TestCheckSettings(t *testing.T) {
	for setting, want := range map[string]string{
		"journal.max=8GiB":   "",
		"nbd.clients=a, b":   "",
		"journal.mx=8GiB":    "journal.mx: unknown key (did you mean journal.max?)",
		"name=other":         "name: unknown key",
		"memory=8GB":         `memory: "8GB" is not valid`,
		"lease=1s":           "lease: 1s is out of range",
		"hooks.scripts=/tmp": "hooks.scripts: can be set only on the host",
	} {
		key, value, _ := strings.Cut(setting, "=")
		err := CheckSettings(map[string]string{key: value})
		if (err == nil) != (want == "") || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v, want %q", setting, err, want)
		}
	}
}

func TestADefaultThatTheFileRepeatsIsSaid(t *testing.T) {
	const host = "name: h\nsource:\n  targets: [t1:7700]\n"
	if _, err := Parse([]byte(host)); err != nil {
		t.Fatal("a source without groups:", err)
	}
	c, err := Parse([]byte(host + "  groups: [{name: db, labels: {tier: 1}, journal: {max: 4096MiB}, disks: [{name: a, path: /a}]}]\n"))
	if err != nil {
		t.Fatal(err)
	}
	if g := c.Source.Groups[0]; !maps.Equal(g.Said, map[string]string{"journal.max": "4GiB"}) || g.Labels["tier"] != "1" {
		t.Fatalf("said %v, labels %v", g.Said, g.Labels)
	}
}
