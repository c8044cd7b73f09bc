package services

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func TestUnitsOfAnotherVersionAreFound(t *testing.T) {
	unit := filepath.Join(t.TempDir(), "a.service")
	for _, installed := range []string{"", "old", "new"} {
		if installed != "" && writeUnit(unit, installed) != nil {
			t.Fatal("cannot write", unit)
		}
		if got := firstChanged(map[string]string{unit: "new"}); (got == "") != (installed == "new") {
			t.Errorf("with %q installed, got %q", installed, got)
		}
	}
}

func TestTheDaemonOfAServerSeesTheKernelsModules(t *testing.T) {
	files, err := render("redoubtd.service", "/usr/bin/redoubtd", config.DefaultPath, &config.Config{})
	if err != nil || !strings.Contains(files[unitDir+"/redoubtd.service.d/redoubt-server.conf"], "\nProtectKernelModules=no\n") {
		t.Error("the daily check would find no virtio drivers:", err)
	}
}
