package main

import (
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/server/rescue"
)

func TestRescueImageWarnsOfAMistypedToken(t *testing.T) {
	var out strings.Builder
	c := serverRescueImage(&app{})
	c.SetErr(&out)
	const token = "redoubt1/rescue/t1:7700/0123456789abcdef0123456789abcdef/ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	if err := c.Flags().Set("token", token); err != nil {
		t.Fatal(err)
	}
	if err := completeRescueOptions(c, &rescue.Options{Token: token}); err != nil || !strings.Contains(out.String(), "mistyped") {
		t.Errorf("got %q, %v", out.String(), err)
	}
}
