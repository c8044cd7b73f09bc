package meter

import (
	"testing"
	"time"
)

func TestWindow(t *testing.T) {
	w := Window{Keep: 3, Every: 2 * time.Second}
	if rate, span := w.Rate(); rate != 0 || span != 0 {
		t.Errorf("empty window: %v over %v", rate, span)
	}
	for _, c := range []struct{ second, value, rate, span int64 }{
		{0, 100, 0, 0},
		{1, 999, 0, 0}, // too soon
		{2, 300, 100, 2},
		{4, 900, 200, 4},
		{6, 300, 0, 4}, // the first sample is dropped
		{8, 100, -200, 4},
	} {
		w.Add(time.Unix(c.second, 0), c.value)
		if rate, span := w.Rate(); rate != float64(c.rate) || span != time.Duration(c.span)*time.Second {
			t.Errorf("%+v: %v over %v", c, rate, span)
		}
	}
}
