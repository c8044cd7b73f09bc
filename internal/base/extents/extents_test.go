package extents

import (
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestUnion(t *testing.T) {
	got := Union([]redoubt.Extent{{Off: 31, Len: 1}, {Off: 2, Len: 3}, {Off: 0, Len: 10}, {Off: 15, Len: 15}, {Off: 10, Len: 10}})
	if want := []redoubt.Extent{{Off: 0, Len: 30}, {Off: 31, Len: 1}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
