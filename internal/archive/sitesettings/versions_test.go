package sitesettings

import (
	"testing"
	"time"
)

func TestChoose(t *testing.T) {
	at := func(hour int) time.Time { return time.Time{}.Add(time.Duration(hour) * time.Hour) }
	version := func(hour int, site string, plans int) Version {
		return Version{Settings{Site: site, Plans: make([][]byte, plans)}, at(hour)}
	}
	all := []Version{version(6, "new", 1), version(5, "abandoned", 0), version(4, "lost", 0), version(2, "lost", 1)}
	for _, c := range []struct {
		all      []Version
		site     string
		at, want int
	}{{all, "", 0, 4}, {all, "", 7, 4}, {all, "", 3, 2}, {all, "", 1, 0}, {all, "new", 0, 6}, {all, "typo", 0, 0}, {all[:1], "", 0, 6}, {nil, "", 0, 0}} {
		if v, err := Choose(c.all, c.site, "new", at(c.at)); !v.Written.Equal(at(c.want)) || (err != nil) != (c.want == 0) {
			t.Errorf("site %q at %d: got hour %d and %v, want hour %d", c.site, c.at, v.Written.Hour(), err, c.want)
		}
	}
}
