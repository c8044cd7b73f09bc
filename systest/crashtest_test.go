package systest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// The command exits with 0 only if no write was lost, or if it has detected every deliberate bug.
func TestCrashtestCommand(t *testing.T) {
	seed := fmt.Sprint(seeded.Seed(t))
	for _, flag := range []string{"--seconds=20", "--broken=all"} {
		out, err := exec.CommandContext(t.Context(), filepath.Join(binDir, "redoubt"), "debug", "crashtest", flag,
			"--dir", t.TempDir(), "--seed", seed).CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", flag, err, out)
		}
	}
}
