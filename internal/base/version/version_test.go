package version

import (
	"runtime/debug"
	"testing"
)

func TestWhatTheBuildRecorded(t *testing.T) {
	vcs := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"}}
	for _, c := range []struct {
		module   string
		settings []debug.BuildSetting
		want     string
	}{
		{"v0.0.0-20261201013247-8d06217f9593", nil, "v0.0.0-20261201013247-8d06217f9593"}, // go install ...@latest
		{"v1.2.3", nil, "v1.2.3"},
		{"(devel)", vcs, "development-0123456789ab+changes"},
		{"(devel)", nil, "development"},
		{"", nil, "development"},
	} {
		if got := of(&debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}); got != c.want {
			t.Errorf("%q: %q, want %q", c.module, got, c.want)
		}
	}
}
