package target

import (
	"sync"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Who begins a stream and who asks how long its writes wait do not block each other
// for ever.
func TestAStreamIsAskedForWhileItBegins(t *testing.T) {
	s := &contactTable{streams: &streamTable{byGroup: map[redoubt.GroupID]*stream{}}}
	st := &stream{in: &ingest{hosts: &hostGuard{}}, group: "g"}
	s.streams.add(st)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 100_000 {
				if st.Begin(0) != nil {
					t.Error("it does not begin")
				}
			}
		})
		wg.Go(func() {
			for range 100_000 {
				s.Waits(st.group)
			}
		})
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatal("they wait for each other")
	}
}
