package guestfs

import (
	"slices"
	"testing"
)

func TestVersionsNarrowsChangesDown(t *testing.T) {
	calls := 0
	examine := func(point int) (*Info, error) {
		if calls++; point < 100 || point > 7000 {
			return nil, nil
		}
		return &Info{Size: int64(point / 4321)}, nil
	}
	versions, exact, err := Versions([]int{0, 5000, 9999}, 100, examine)
	var ranges []int
	for _, v := range versions {
		ranges = append(ranges, v.First, v.Last)
	}
	if !slices.Equal(ranges, []int{0, 99, 100, 4320, 4321, 7000, 7001, 9999}) || !exact || err != nil {
		t.Errorf("found %v, exact: %t, %v", ranges, exact, err)
	}
	calls = 0
	if _, exact, _ := Versions([]int{0, 5000, 9999}, 10, examine); exact || calls != 10 {
		t.Errorf("with a limit of 10: %d calls, exact: %t", calls, exact)
	}
}

func TestNewestFindsTheLastPointWithTheFile(t *testing.T) {
	for _, life := range [][2]int{{0, 1000}, {0, 0}, {400, 777}, {990, 995}, {-1, -1}} {
		got := -1
		for _, v := range must(Newest([]int{0, 500, 1000}, func(point int) (*Info, error) {
			return map[bool]*Info{true: {}}[point >= life[0] && point <= life[1]], nil
		})) {
			if v.Info != nil {
				got = v.Last
			}
		}
		if got != life[1] {
			t.Errorf("a file in the points %v was last found in %d", life, got)
		}
	}
}
