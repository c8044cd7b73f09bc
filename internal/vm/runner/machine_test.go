package runner

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

func TestMachineThatWentDownWithItsHostIsNotOffOnPurpose(t *testing.T) {
	for offFor, want := range map[time.Duration]State{time.Minute: Crashed, time.Hour: Off} {
		now, dir := time.Now(), t.TempDir()
		r := Open(Options{Hypervisor: libvirt.New(dir + "/none"), Dir: dir, Boot: "first", Now: func() time.Time { return now }})
		m := r.hold(record{Boot: "first"})
		is := func(want State) {
			t.Helper()
			if got, err := m.observe(t.Context(), nil); err != nil || got.State != want {
				t.Errorf("off for %s: %s, %v; want %s", offFor, got.State, err, want)
			}
		}
		is(Off)
		now = now.Add(offFor)
		is(Off)
		r.o.Boot = "second"
		is(want)
	}
}
