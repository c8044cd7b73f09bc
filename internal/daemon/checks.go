package daemon

import (
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/internal/base/hook"
)

// shippedChecks returns the folder of the check scripts that were installed with this program.
func shippedChecks() hook.Dir {
	self, err := os.Executable()
	if err != nil {
		return ""
	}
	return hook.Dir(filepath.Join(filepath.Dir(self), "..", "share", "redoubt", "checks"))
}
