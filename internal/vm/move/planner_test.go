package move

import (
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

func TestReleaseFormat(t *testing.T) {
	formats := map[string]string{"raw": "raw", "qcow2": "qcow2", "qed": "qed"}
	for _, c := range []struct {
		export  string
		options Options
		want    string
	}{
		{"raw", Options{}, ""},
		{"qcow2", Options{}, "qcow2"},
		{"qed", Options{}, "qcow2"},
		{"unrecorded", Options{}, ""},
		{"qcow2", Options{VolumeGroup: "pool"}, ""},
		{"raw", Options{Format: "vdi"}, "vdi"},
	} {
		pl := &planner{&lockedVM{Host: &Host{report: logged{t}}, record: record{Formats: formats}}, c.options}
		if got := pl.releaseFormat(&disk{Export: c.export}); got != c.want {
			t.Errorf("%s with %+v: got %q, want %q", c.export, c.options, got, c.want)
		}
	}
}

func TestExclusionEndsWithItsDisk(t *testing.T) {
	pl := &planner{&lockedVM{Host: &Host{report: logged{t}, runDir: "/run/redoubt"}}, Options{Exclude: []string{"vdb"}}}
	for _, c := range []struct{ disks, want string }{{"old old", "vdb"}, {"old old", "vdb"}, {"old other", ""}} {
		d := domainWith(t, c.disks)
		must(t, pl.exclude(&libvirt.Domain{Live: d, Config: d}))
		if got := strings.Join(pl.Targets, " "); got != c.want {
			t.Errorf("with the disks %s, %q is excluded, want %q", c.disks, got, c.want)
		}
		pl.options.Exclude = nil
	}
}

func TestCaptureModeIsChosenOnce(t *testing.T) {
	const snapshot, continuous = config.CaptureSnapshot, config.CaptureContinuous
	for name, c := range map[string]struct {
		own     *adminv1.ConfiguredGroup
		plan    *plan
		options Options
		want    string // empty: refused
	}{
		"default":                    {want: continuous},
		"asked for":                  {options: Options{Capture: snapshot}, want: snapshot},
		"as before":                  {own: &adminv1.ConfiguredGroup{}, want: snapshot},
		"changed":                    {own: &adminv1.ConfiguredGroup{}, options: Options{Capture: continuous}},
		"changed during a move":      {plan: &plan{}, options: Options{Capture: snapshot}},
		"interval without snapshots": {options: Options{Interval: "1m"}},
	} {
		d := domainWith(t, "old")
		pl := &planner{&lockedVM{Host: &Host{runDir: "/run/redoubt"}, record: record{Plan: c.plan}}, c.options}
		got, err := (&capturer{planner: pl, domain: &libvirt.Domain{Live: d, Config: d}, groups: &adminv1.GetConfigResponse{}, own: c.own}).chooseMode()
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
