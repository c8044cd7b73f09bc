package recovery

import (
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestWarnings(t *testing.T) {
	point := func(lsn, archived int64, damage bool) (p Point) {
		p.Position, p.PossibleDamage = redoubt.Position{Epoch: 1, LSN: redoubt.LSN(lsn)}, damage
		p.Time, p.Archived = time.Unix(lsn, 0), time.Unix(archived, 0)
		return p
	}
	damaged := []Point{point(5, 20, false), point(13, 30, true)}
	restored := []Point{point(5, 40, false), point(13, 30, false)}
	rebuilt, upgraded := []Point{point(5, 20, false), point(7, 25, false), point(13, 30, false)}, []Point{point(5, 20, false), point(13, 30, false)}
	rebuilt[2].Labels, upgraded[1].Labels = map[string]string{"site": "new"}, map[string]string{"uuid": "u"}
	for _, c := range []struct {
		points   []Point
		at, want string
	}{
		{damaged, "latest", "possible-damage"}, {damaged, "1:5", ""}, {damaged[:1], "latest", ""},
		{rebuilt, "latest", "1:7, use --at 1970-01-01T00:00:07Z"}, {rebuilt, "1:7", ""}, {upgraded, "latest", ""},
		{restored, "latest", "--at 1:5"}, {restored, "1:13", ""},
	} {
		spec, err := timeline.ParsePoint(c.at)
		if err != nil {
			t.Fatal(err)
		}
		chosen, err := Choose(c.points, spec)
		got := strings.Join(Warnings(c.points, spec, chosen), "; ")
		if err != nil || !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("--at %s warns %q, want %q; error: %v", c.at, got, c.want, err)
		}
	}
}
