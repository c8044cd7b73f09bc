package export

import (
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestNextDataCombinesTheBaseAndTheWrites(t *testing.T) {
	const size = 1<<20 - 512
	base := &memBase{b: make([]byte, size)}
	base.b[64<<10] = 1
	o := openTest(t, t.TempDir(), image(base.b))
	defer o.Close()
	for _, off := range []uint64{8 << 10, size - 512} {
		if err := o.WriteAt(make([]byte, 512), off); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want ...redoubt.Extent) {
		t.Helper()
		var got []redoubt.Extent
		for e, ok := o.nextDataOver(base, 0); ok; e, ok = o.nextDataOver(base, e.End()) {
			got = append(got, e)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	expect(redoubt.Extent{Off: 8 << 10, Len: 4096}, redoubt.Extent{Off: 64 << 10, Len: 512}, redoubt.Extent{Off: size - 3584, Len: 3584})
	base.gone.Store(true)
	expect(redoubt.Extent{Len: size})
}
