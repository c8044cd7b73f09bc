package guestfs

import (
	"slices"
	"testing"
	"time"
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

func TestPreviousPassesOverTheTruncatedFile(t *testing.T) {
	for sizes, want := range map[[4]int64]int{{3, 5, 0, 7}: 499, {7, 7, 0, 7}: -1, {3, 3, 3, 7}: 700} {
		got := -1
		if found := must(Previous([]int{0, 999}, func(time.Time) int { return 700 }, func(point int) (*Info, error) { return &Info{Mode: Regular, Size: sizes[point/250]}, nil })); len(found) == 2 {
			got = found[0].Last
		}
		if got != want {
			t.Errorf("sizes %v: the previous version ends at point %d, want %d", sizes, got, want)
		}
	}
}

// endless is a directory with the subdirectories "a" and "B", each of which is endless too.
type endless struct {
	Node
	name string
}

func (d endless) Info() Info { return Info{Name: d.name, Mode: Directory} }

func (endless) List(string, int) ([]Node, bool, error) {
	return []Node{endless{name: "B"}, endless{name: "a"}}, false, nil
}

func TestFindIsBounded(t *testing.T) {
	never := func() bool { return false }
	found, complete, err := Find(endless{}, "b", 3, 1000, never)
	if len(found) != 3 || found[0].Name != "B" || found[2].Name != "a/B" || complete || err != nil {
		t.Errorf("found %v, complete: %t, %v", found, complete, err)
	}
	if found, complete, err := Find(endless{}, "c", 3, 1000, never); found != nil || complete || err != nil {
		t.Errorf("found %v, complete: %t, %v", found, complete, err)
	}
}
