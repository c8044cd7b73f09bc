package service

import (
	"errors"
	"fmt"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestARunDoesNotMixSetsOfBookmarks(t *testing.T) {
	// A bookmark is given by its set, or 0 for none, and the newest comes first. Its LSN is ten times its set.
	group := func(id redoubt.GroupID, sets ...byte) candidates {
		c := candidates{group: id}
		for _, set := range sets {
			c.marks = append(c.marks, timeline.Bookmark{Position: redoubt.Position{Epoch: 1, LSN: 10 * redoubt.LSN(set)}, Bookmark: redoubt.Bookmark{Set: redoubt.SetID{set}}})
		}
		return c
	}
	for name, c := range map[string]struct {
		g, h []byte
		want string // the point and the number of warnings of each group
	}{
		"one set":               {[]byte{2, 1}, []byte{2, 1}, "bookmark:x 0, bookmark:x 0"},
		"no sets":               {[]byte{0, 1}, []byte{0, 1}, "bookmark:x 0, bookmark:x 0"},
		"h lacks the newer set": {[]byte{3, 2, 1}, []byte{2, 1}, "1:20 1, 1:20 0"},
		"only g is in a set":    {[]byte{1}, []byte{0}, "bookmark:x 0, bookmark:x 1"},
		"no common set":         {[]byte{2}, []byte{1}, "refused"},
	} {
		points := map[string]groupPoint{"g": {point: "bookmark:x"}, "h": {point: "bookmark:x"}}
		err := chooseSet("x", []candidates{group("g", c.g...), group("h", c.h...)}, points)
		got := fmt.Sprintf("%s %d, %s %d", points["g"].point, len(points["g"].warnings), points["h"].point, len(points["h"].warnings))
		if errors.Is(err, redoubt.ErrInvalid) {
			got = "refused"
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
