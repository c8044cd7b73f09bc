package move

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestHookFailsOnlyOnARefusal(t *testing.T) {
	refuse := "echo '" + RefusalPrefix + "why'"
	for _, c := range []struct {
		name, program, operation string
		refused                  bool
	}{
		{"refusal", refuse, "prepare", true},
		{"running machine", refuse, "reconnect", false},
		{"stopped machine", refuse, "release", false},
		{"restore filter", refuse, "restore", false},
		{"consent", "true", "prepare", false},
		{"crash", "kill -9 $$", "prepare", false},
		{"older version", "echo unknown command; exit 2", "prepare", false},
		{"removed", "", "prepare", false},
	} {
		program := filepath.Join(t.TempDir(), "it's redoubt")
		if c.program != "" {
			must(t, os.WriteFile(program, []byte("#!/bin/sh\n"+c.program), 0o700))
		}
		out, err := exec.Command("sh", "-c", hookScript(program, "/socket", "/records"), "hook", "web", c.operation, "begin", "-").Output()
		if (err != nil) != c.refused || len(out) > 0 { // libvirt would take the output for a definition
			t.Errorf("%s: %v, output %q", c.name, err, out)
		}
	}
}

func TestHookWithoutTheProgram(t *testing.T) {
	records := filepath.Join(t.TempDir(), "it's here")
	must(t, os.Mkdir(records, 0o700))
	must(t, os.WriteFile(filepath.Join(records, "away.group-web"+gateSuffix), []byte("it has failed over\n"), 0o600))
	must(t, os.WriteFile(filepath.Join(records, "home.group-db"+gateSuffix), nil, 0o600))
	must(t, writeFallbackList(records, map[string]record{"own": {
		Protection: &protection{Socket: "/run/web.sock", Images: []string{"/srv/r&d.img"}},
		Originals:  []original{{Path: "/srv/old.qcow2"}},
	}}))
	const export = "<source protocol='nbd' name='vda'>\n<host transport='unix' socket='/run/web.sock'/>\n</source>"
	for _, c := range []struct {
		name, uuid, disk string
		refused          bool
	}{
		{"unrelated", "other", "<source file='/srv/old.qcow2.copy'/>", false},
		{"own export", "own", export, false},
		{"another's export", "other", export, true},
		{"protected image", "own", "<source file='/srv/r&amp;d.img'/>", true},
		{"original", "other", "<source file='/srv/old.qcow2'/>\n<backingStore/>", true},
		{"read-only original", "other", "<source file='/srv/old.qcow2'/>\n<readonly/>", false},
		{"overlay on the original", "other", "<source file='/srv/top'/>\n<backingStore type='file'>\n<source file='/srv/old.qcow2'/>\n</backingStore>", false},
		{"failed over", "away", "<source file='/srv/a'/>", true},
		{"captured", "home", "<source file='/srv/a'/>", false},
	} {
		hook := exec.Command("sh", "-c", hookScript("/missing", "/socket", records), "hook", "web", "prepare", "begin", "-")
		hook.Stdin = strings.NewReader("<domain>\n  <uuid>" + c.uuid + "</uuid>\n<disk type='file'>\n" + c.disk + "\n</disk>\n</domain>\n")
		out, err := hook.CombinedOutput()
		if (err != nil) != c.refused || strings.HasPrefix(string(out), RefusalPrefix) != c.refused {
			t.Errorf("%s: %v, output %q", c.name, err, out)
		}
	}
}

func TestGuardDuringAMove(t *testing.T) {
	records, image := t.TempDir(), filepath.Join(t.TempDir(), "web.qcow2")
	must(t, os.WriteFile(image, nil, 0o600))
	r := record{Name: "web", Plan: &plan{Direction: protect, Disks: []disk{{Original: image}}}}
	must(t, os.WriteFile(filepath.Join(records, "own"), r.encode(), 0o600))
	must(t, os.WriteFile(filepath.Join(records, "damaged"), []byte("x"), 0o600))
	for _, c := range []struct {
		uuid, more string
		refused    bool
	}{{"own", "", false}, {"other", "", true}, {"other", "<readonly/>", false}} {
		why, err := Guard{Records: records}.Refusal(t.Context(),
			"<domain><uuid>"+c.uuid+"</uuid><devices><disk type='file'><source file='"+image+"'/><target dev='vda'/>"+c.more+"</disk></devices></domain>")
		if err != nil || strings.Contains(why, "out of date") != c.refused {
			t.Errorf("%s %s: %q, %v", c.uuid, c.more, why, err)
		}
	}
}

func TestStallIsReportedOnce(t *testing.T) {
	start := time.Now()
	s := stallDetector{since: start}
	for minute, c := range []struct {
		done uint64
		want bool
	}{{0, false}, {5, false}, {4, true}, {5, false}, {6, false}, {6, true}} {
		if got := s.stalled(c.done, start.Add(time.Duration(minute)*stallAfter)); got != c.want {
			t.Errorf("minute %d: stalled is %t", minute, got)
		}
	}
}

func TestPlainName(t *testing.T) {
	for machine, want := range map[string]string{"Büro Server (alt)": "Buro-Server-alt", "Łódź straße": "Lodz-strasse", "日本": "machine", "web.1": "web.1"} {
		if got := plainName(machine); got != want {
			t.Errorf("%s: got %s, want %s", machine, got, want)
		}
	}
}
