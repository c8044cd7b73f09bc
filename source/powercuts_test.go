package source

import "testing"

func TestPowerCutsAreCounted(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	defer func() { h.Close() }()
	for _, c := range []struct {
		name              string
		crashed, rebooted bool
		count             int
		recent            bool
	}{
		{"the daemon crashes", true, false, 0, false},
		{"a power cut", true, true, 1, true},
		{"the daemon restarts", false, false, 1, true},
		{"an orderly reboot", false, true, 1, false},
	} {
		if c.rebooted {
			g.interference.powerCuts.Boot, g.interference.recorded.Boot = "earlier", "earlier"
		}
		if c.crashed {
			g.interference.start = 0 // Close then records nothing.
			if err := g.putState(imageStateKey, g.interference.recorded); err != nil {
				t.Fatal(err)
			}
		}
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
		h, g = openOne(t, cfg)
		if got := g.Served().PowerCuts; got.Count != c.count || got.Recent != c.recent {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}
