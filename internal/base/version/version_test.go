package version

import (
	"regexp"
	"runtime/debug"
	"testing"
)

func TestWhatTheBuildRecorded(t *testing.T) {
	clean := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "false"}}
	changed := []debug.BuildSetting{clean[0], {Key: "vcs.modified", Value: "true"}}
	for _, c := range []struct {
		number, module string
		settings       []debug.BuildSetting
		want           string
	}{
		{"1.2.3-dev", "v0.0.0-20261201013247-fedcba987654", nil, "1.2.3-dev+fedcba987654"}, // go install ...@latest
		{"1.2.3", "v1.2.3", nil, "1.2.3"},
		{"1.2.3", "v0.0.0-20261201013247-0123456789ab", clean, "1.2.3"}, // a clone without tags
		{"1.2.3", "v1.2.3+dirty", changed, "1.2.3+0123456789ab.changes"},
		{"1.2.3-dev", "(devel)", clean, "1.2.3-dev+0123456789ab"},
		{"1.2.3-dev", "(devel)", changed, "1.2.3-dev+0123456789ab.changes"},
		{"1.2.3-dev", "(devel)", nil, "1.2.3-dev"}, // the source archive
		{"1.2.3", "", nil, "1.2.3"},
	} {
		if got := of(c.number, &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}); got != c.want {
			t.Errorf("%s, module %q: got %q, want %q", c.number, c.module, got, c.want)
		}
	}
}

// The scripts that build packages and releases understand only these two forms.
func TestVersionFile(t *testing.T) {
	if !regexp.MustCompile(`^\d+\.\d+\.\d+(-dev)?\n$`).MatchString(number) {
		t.Errorf("VERSION has %q, want one line such as 1.2.3 or 1.2.3-dev", number)
	}
}
