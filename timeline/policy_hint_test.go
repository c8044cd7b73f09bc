package timeline

import (
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestRefusedPolicyGetsAWorkingSpelling(t *testing.T) {
	_, err := ParsePolicy("7d=60d,30d=365d")
	if hint := redoubt.Hint(err); !strings.HasSuffix(hint, " every=15m,7d=60d,28d=365d,bookmarks=60d") {
		t.Errorf("got %v with the hint %q", err, hint)
	}
}
