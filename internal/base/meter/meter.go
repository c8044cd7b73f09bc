// Package meter measures how fast a number changes.
package meter

import "time"

// Window keeps the latest samples of a number, such as a byte counter. The zero value keeps
// two samples. It is not safe for concurrent use.
type Window struct {
	Keep  int           // number of samples to keep, at least 2
	Every time.Duration // if set, Add ignores a sample that follows the last one sooner

	samples []sample
}

type sample struct {
	at    time.Time
	value int64
}

// Add records a sample, and drops the oldest if the window is full.
func (w *Window) Add(at time.Time, value int64) {
	if last, _ := w.Last(); w.Every > 0 && at.Sub(last) < w.Every {
		return
	}
	if len(w.samples) >= max(w.Keep, 2) {
		w.samples = w.samples[:copy(w.samples, w.samples[1:])]
	}
	w.samples = append(w.samples, sample{at, value})
}

// Last returns the newest sample, or zeros if there is none.
func (w *Window) Last() (at time.Time, value int64) {
	if len(w.samples) == 0 {
		return at, 0
	}
	last := w.samples[len(w.samples)-1]
	return last.at, last.value
}

// Rate returns the change per second from the oldest sample to the newest, and the time
// between the two. Both are 0 unless time has passed.
func (w *Window) Rate() (perSecond float64, span time.Duration) {
	at, value := w.Last()
	if len(w.samples) == 0 || !at.After(w.samples[0].at) {
		return 0, 0
	}
	span = at.Sub(w.samples[0].at)
	return float64(value-w.samples[0].value) / span.Seconds(), span
}
