package admin

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/timeline"
)

// What an operator types reaches the node as it was typed (package timeline tests
// what is a point), and means the same there.
func TestPointsTravel(t *testing.T) {
	for _, typed := range []string{"latest", "latest-app", "latest-crash", "lsn:4711", "2:4711", "bookmark:before-update", "2026-11-22T22:15:03.000000001Z"} {
		p, err := ParsePoint(typed)
		if err != nil || FormatPoint(p) != typed {
			t.Errorf("%q becomes %q, %v", typed, FormatPoint(p), err)
		}
		want, _ := timeline.ParsePoint(typed)
		if got, err := ToPoint(p); err != nil || got != want {
			t.Errorf("%q arrives as %+v, %v", typed, got, err)
		}
	}
	if p, err := ParsePoint("04:45"); !errors.Is(err, redoubt.ErrInvalid) || !strings.Contains(redoubt.Hint(err), "include the date") {
		t.Errorf("04:45 is %v, %v", p, err)
	}
	for _, p := range []*adminv1.PointSpec{nil, {}} {
		if got, err := ToPoint(p); err != nil || got != (timeline.PointSpec{}) {
			t.Errorf("%v arrives as %+v, %v", p, got, err)
		}
	}
}

// A point that is named without its value, as an RPC client with an unset field
// does, is not the latest one.
func TestPointWithoutValueIsRefused(t *testing.T) {
	for _, p := range []*adminv1.PointSpec{
		{At: &adminv1.PointSpec_Lsn{}},
		{At: &adminv1.PointSpec_Bookmark{}},
		{At: &adminv1.PointSpec_Position{}},
		{At: &adminv1.PointSpec_Position{Position: &adminv1.Position{}}},
	} {
		if s, err := ToPoint(p); !errors.Is(err, redoubt.ErrInvalid) || redoubt.Hint(err) == "" {
			t.Errorf("%v: %v, %v", p, s, err)
		}
		if again, err := ParsePoint(FormatPoint(p)); err == nil {
			t.Errorf("%v is written as %v", p, again)
		}
	}
}

func FuzzParsePoint(f *testing.F) {
	f.Add("lsn:1")
	f.Add("2026-11-22T22:15:03.25Z")
	f.Add("1:2")
	f.Fuzz(func(t *testing.T, s string) {
		p, err := ParsePoint(s)
		if err != nil {
			return
		}
		q, err := ParsePoint(FormatPoint(p))
		if err != nil || !proto.Equal(p, q) {
			t.Errorf("%q -> %q -> %v, %v", s, FormatPoint(p), q, err)
		}
	})
}
