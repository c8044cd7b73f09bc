package main

import (
	"bytes"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestStatusCheckLine(t *testing.T) {
	health := func(level, text string) *adminv1.Health {
		return &adminv1.Health{Level: level, Reasons: []*adminv1.HealthReason{{Level: level, Text: text}}}
	}
	well := &adminv1.Group{Id: "web", LagSeconds: new(0.25), Health: &adminv1.Health{Level: "Normal"}}
	late := &adminv1.Group{Id: "db", LagSeconds: new(45.0), RpoTargetSeconds: new(30.0), Health: health("Warning", "late")}
	broken := &adminv1.Group{Id: "mail", Health: health("Critical", "a|b\nc")}
	for _, c := range []struct {
		daemon *adminv1.Health
		groups []*adminv1.Group
		code   int
		want   string
	}{
		{nil, []*adminv1.Group{well}, 0, "OK - 1 of 1 groups healthy | lag=0.250s;60;900;0 groups=1;;;0 groups_warning=0;;;0 groups_critical=0;;;0"},
		{nil, []*adminv1.Group{late}, 1, "WARNING - 0 of 1 groups healthy; db: late | lag=45.000s;30;900;0 groups=1;;;0 groups_warning=1;;;0 groups_critical=0;;;0"},
		{nil, []*adminv1.Group{well, late, broken}, 2, `CRITICAL - 1 of 3 groups healthy; mail: a/b\nc | lag=45.000s;;;0 groups=3;;;0 groups_warning=1;;;0 groups_critical=1;;;0`},
		{health("Critical", "no quorum"), nil, 2, "CRITICAL - 0 of 0 groups healthy; t1: no quorum | lag=U;;;0 groups=0;;;0 groups_warning=0;;;0 groups_critical=0;;;0"},
	} {
		var out bytes.Buffer
		a := &app{out: &out, err: &out}
		state, text := pluginSummary(&adminv1.GetStatusResponse{Node: &adminv1.NodeInfo{Name: "t1", Health: c.daemon}, Groups: c.groups}, true)
		code := a.finish(t.Context(), a.printPluginLine(state, text, performanceData(c.groups)))
		if want := "REDOUBT " + c.want + "\n"; code != c.code || out.String() != want {
			t.Errorf("exit code %d, want %d\n got: %swant: %s", code, c.code, &out, want)
		}
	}
}

// Exit code 2 would mean CRITICAL, so no mistake on the command line may lead to it.
func TestStatusCheckIsUnknownWithoutAnAnswer(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "none.sock")
	for _, args := range []string{
		"status --check", "status --bogus --check", "status --check a b", "status --check --watch", "--json status --check",
		"status --timeout soon --check", "--check status", "status --check=perhaps",
	} {
		var stdout, stderr bytes.Buffer
		c := exec.Command("redoubt", append([]string{"--socket", socket}, strings.Fields(args)...)...) // TestMain provides it
		c.Stdout, c.Stderr = &stdout, &stderr
		exit, _ := errors.AsType[*exec.ExitError](c.Run())
		oneUnknownLine := strings.HasPrefix(stdout.String(), "REDOUBT UNKNOWN - ") && strings.Count(stdout.String(), "\n") == 1
		if exit == nil || exit.ExitCode() != 3 || !oneUnknownLine || stderr.Len() > 0 {
			t.Errorf("%s: %v, standard output %q, standard error %q", args, exit, &stdout, &stderr)
		}
	}
}
