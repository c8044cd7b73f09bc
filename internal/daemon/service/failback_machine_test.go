package service

import (
	"testing"
	"testing/synctest"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func TestFailbackWaitsForTheStart(t *testing.T) {
	running, failing := &adminv1.Machine{State: states.VMRunning}, &adminv1.Machine{State: states.VMStarting, StartFailed: true}
	for name, c := range map[string]struct {
		first *adminv1.Machine // the status until the VM runs
		lasts time.Duration
		want  *adminv1.Machine
	}{
		"slow start":      {&adminv1.Machine{State: states.VMStarting, Problem: "unrelated"}, time.Minute, running},
		"late start":      {&adminv1.Machine{State: states.VMOff}, time.Minute, running},
		"brief failure":   {failing, 5 * time.Second, running},
		"lasting failure": {failing, time.Minute, failing},
		"silent host":     {nil, time.Hour, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			got, started := awaitStart(t.Context(), false, func() *adminv1.Machine {
				if time.Since(began) < c.lasts {
					return c.first
				}
				return running
			})
			if got != c.want || started != (got == running) {
				t.Errorf("%s: got %v, %t", name, got, started)
			}
		})
	}
}

func TestResumedFailbackChecksTheVM(t *testing.T) {
	for m, want := range map[*adminv1.Machine]bool{
		{State: states.VMRunning}: true,
		{State: states.VMOff}:     true,
		{State: states.VMOff, Problem: "no firmware", StartFailed: true}: false,
		{State: states.VMStarting}:                                       false,
		{State: states.VMUnknown}:                                        false,
	} {
		synctest.Test(t, func(t *testing.T) {
			if _, ok := awaitStart(t.Context(), true, func() *adminv1.Machine { return m }); ok != want {
				t.Errorf("%v: got %t", m, ok)
			}
		})
	}
}
