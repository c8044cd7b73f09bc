package service

import (
	"reflect"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

func TestSafeguardsMatchTheTableOfCalls(t *testing.T) {
	for name, call := range calls.All() {
		hasGuard := safeguards[name].guard != nil
		switch {
		case !call.Safeguard.MayWait():
			if _, listed := safeguards[name]; listed {
				t.Errorf("%s never waits, so its entry in safeguards has no effect", name)
			}
		case hasGuard == (call.Summary != ""):
			t.Errorf("%s may wait, so it needs either a guard or a Summary", name)
		case !reflect.ValueOf(&Service{}).MethodByName(name).IsValid():
			t.Errorf("%s has no handler that a request could run", name)
		}
	}
	all := methods(t)
	for name := range safeguards {
		if all[name] == nil && name != methodDefaultRetention {
			t.Errorf("%s is no method of the schema", name)
		}
	}
}
