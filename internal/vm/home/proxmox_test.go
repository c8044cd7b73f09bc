package home

import (
	"errors"
	"testing"
	"time"
)

func TestTPMStateIsReadWhenItMayHaveChanged(t *testing.T) {
	var c tpmCopy
	for _, step := range []struct {
		name    string
		second  int64
		run     int32
		job     uint64
		busy    bool
		volume  string // empty: it cannot be read
		want    string
		refused bool
	}{
		{name: "first, although locked", run: 1, busy: true, volume: "a", want: "a"},
		{name: "just read", second: 29, run: 1, volume: "b", want: "a"},
		{name: "due, but locked", second: 30, run: 1, busy: true, volume: "b", want: "a"},
		{name: "due", second: 31, run: 1, volume: "b", want: "b"},
		{name: "restarted and unreadable", second: 32, run: 2, want: "b"},
		{name: "planned failover", second: 33, run: 2, job: 7, want: "b", refused: true},
		{name: "next failover", second: 34, run: 2, job: 8, volume: "c", want: "c"},
		{name: "shut down", second: 35, run: -1, job: 8, busy: true, volume: "d", want: "d"},
	} {
		err := c.refresh(time.Unix(step.second, 0), step.run, step.job, step.busy, func() ([]byte, error) {
			if step.volume == "" {
				return nil, errors.New("I/O error")
			}
			return []byte(step.volume), nil
		})
		if string(c.state) != step.want || (err != nil) != step.refused || (c.err != nil) != (step.volume == "") {
			t.Errorf("%s: got %q, %v and %v", step.name, c.state, err, c.err)
		}
	}
}
