package timeline

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// Which of some points a policy keeps at midnight, and why. Points are named by
// their age; what is younger than "every" stays and is not listed.
func TestWhatStaysAndWhy(t *testing.T) {
	for _, c := range []struct{ policy, points, stays string }{
		{"every=15m,bookmarks=0s", "3h 2h 1h 10m", "1h oldest"}, // what the disks were 15 minutes ago
		{"every=15m,bookmarks=0s", "3h", "3h newest oldest"},    // nothing was written since
		{"every=15m,1h=3h,bookmarks=0s", "2h50m 2h10m 1h40m 1h20m 30m 10m", "2h10m every 1h for 3h; 1h20m every 1h for 3h"},
		{"every=15m,1h=3h,bookmarks=0s", "5h30m 4h30m 4h10m 2h10m 5m", "4h10m oldest; 2h10m every 1h for 3h"},
		{"every=1m,1m=1h,1h=1d,bookmarks=0s", "1h1m 45m30s 45m10s 2m30s 30s", "1h1m every 1h for 1d; 45m10s every 1m for 1h; 2m30s every 1m for 1h"},
		{"every=15m,1h=3h,bookmarks=0s", "2h50m! 2h10m 10m", "2h50m pin audit; 2h10m every 1h for 3h"}, // !: pinned
	} {
		p, err := ParsePolicy(c.policy)
		if err != nil {
			t.Fatal(err)
		}
		r := Review{Policy: p, Now: midnight.UnixNano()}
		var all List
		for i, name := range strings.Fields(c.points) {
			age, err := time.ParseDuration(strings.TrimSuffix(name, "!"))
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, Point{Position: pos(1, redoubt.LSN(i+1)), Time: r.Now - int64(age)})
			if strings.HasSuffix(name, "!") {
				r.Pinned = append(r.Pinned, Pinned{Point: all[i], Reason: "pin audit"})
			}
		}
		r.Path = all
		d, err := r.Decide()
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, k := range d.Keep {
			got = append(got, FormatSpan(time.Duration(r.Now-k.Time))+" "+strings.Join(k.Reasons, " "))
		}
		if s := strings.Join(got, "; "); s != c.stays {
			t.Errorf("%s of %s:\n got %s\nwant %s", c.policy, c.points, s, c.stays)
		}
	}
}

// The node that plans a deletion asks for points by time; every node checks the plan
// by looking at each point that goes and at the one that then follows it. Both mean
// the same: all that is planned may go, and not one point more.
func TestPlanAndCheckAgree(t *testing.T) {
	rng := seeded.Rand(t)
	for _, p := range policies(t) {
		for round := range 60 {
			all := history(rng, 1+rng.IntN(400))
			r := Review{Policy: p, Path: all, Branch: round%3 == 0, Now: all[len(all)-1].Time + rng.Int64N(int64(24*time.Hour))}
			keep := decided(t, r, all)
			claims := func(i int, stays func(redoubt.LSN) bool) []int {
				a := Aged{Time: all[i].Time, Last: true, Trunk: !r.Branch}
				for _, q := range all[i+1:] {
					if stays(q.Position.LSN) {
						a.Next, a.Last = q.Time, false
						break
					}
				}
				return p.Claims(a, r.Now)
			}
			for i, q := range all {
				stays := slices.Contains(keep, q.Position.LSN)
				newest := i == len(all)-1 && !r.Branch
				got := claims(i, func(l redoubt.LSN) bool { return slices.Contains(keep, l) })
				if stays != (len(got) > 0) && !newest {
					t.Fatalf("%s, branch %v, point %d of %d, %s old: planned to stay %v, claims %s", p, r.Branch, i, len(all), time.Duration(r.Now-q.Time), stays, fmt.Sprint(got))
				}
			}
		}
	}
}
