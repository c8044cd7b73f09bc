package imagefile

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestWriteChanges(t *testing.T) {
	path := filepath.Join(t.TempDir(), "changes")
	ranges, err := WriteChanges(path, false, 1, func(apply func([]redoubt.Write) error) error {
		return apply([]redoubt.Write{
			{Disk: 1, Kind: redoubt.KindTrim, Extent: redoubt.Extent{Off: 5, Len: 1}},
			{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: 1, Len: 3}, Data: []byte("abc")},
			{Disk: 2, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: 2}, Data: []byte("xx")},
			{Disk: 1, Kind: redoubt.KindZero, Extent: redoubt.Extent{Off: 2, Len: 1}},
			{Disk: 1, Kind: redoubt.KindCopy, Extent: redoubt.Extent{Len: 100}},
		})
	})
	if want := []redoubt.Extent{{Off: 1, Len: 3}, {Off: 5, Len: 1}}; err != nil || !slices.Equal(ranges, want) {
		t.Fatalf("got ranges %v (%v), want %v", ranges, err, want)
	}
	if got, err := os.ReadFile(path); string(got) != "\x00a\x00c\x00\x00" {
		t.Fatalf("the file holds %q (%v)", got, err)
	}
}
