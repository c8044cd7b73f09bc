package service

import (
	"testing"

	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

func TestAssessedMethodsAndRulesAgree(t *testing.T) {
	for method, call := range calls.All() {
		if assessed, hasRule := call.Loss == calls.Assessed, rules[method] != nil; assessed != hasRule {
			t.Errorf("%s: marked as assessed is %t, but having a rule is %t", method, assessed, hasRule)
		}
	}
	for method := range rules {
		if _, ok := calls.NewRequest(method); !ok {
			t.Errorf("there is a rule for %s, which is not a method", method)
		}
	}
}
