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
