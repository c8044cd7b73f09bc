package version

import (
	"os"
	"strings"
	"testing"
)

func TestOldestPeerIsTheLastRelease(t *testing.T) {
	text, err := os.ReadFile("../../../scripts/releases.txt")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if last := strings.Fields(lines[len(lines)-1])[0]; OldestPeer().String() != last {
		t.Errorf("the oldest accepted peer is %s, but the last release is %s: change oldestPeer", OldestPeer(), last)
	}
	if Current().Before(OldestPeer()) {
		t.Errorf("version %s would refuse itself", Current())
	}
}

func TestParse(t *testing.T) {
	for text, want := range map[string]Release{
		"0.6.0": {0, 6, 0}, "0.6.0-dev": {0, 6, 0}, "1.12.3-dev+d6710ca2.changes": {1, 12, 3},
		"": {}, "8d06217f": {}, "(devel)": {}, "0.6": {}, "0.6.99999": {},
	} {
		if got := Parse(text); got != want {
			t.Errorf("Parse(%q) = %s, want %s", text, got, want)
		}
	}
	if !Parse("0.9.0").Before(Parse("0.10.0")) || Parse("0.6.0-dev").Before(Parse("0.6.0")) {
		t.Error("releases are not ordered by their numbers")
	}
}
