package backoff

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"
)

func TestDelayDoublesUpToMax(t *testing.T) {
	d := Delay{Min: 3, Max: 20}
	var got []time.Duration
	for range 5 {
		got = append(got, d.Next())
	}
	d.Reset()
	got = append(got, d.Next())
	if want := []time.Duration{3, 6, 12, 20, 20, 3}; !slices.Equal(got, want) {
		t.Errorf("delays are %v, want %v", got, want)
	}
}

func TestWaitEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	d := Delay{Min: time.Hour, Max: time.Hour}
	if err := d.Wait(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Wait returned %v", err)
	}
}
