package services

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/server/hardware/hardwaretest"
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

// Package hardware cannot import this one, so it has its own copy of the unit's name.
func TestTheReportUnitIsFoundOnceEnabled(t *testing.T) {
	files, err := render("redoubtd.service", "/usr/bin/redoubtd", config.DefaultPath, &config.Config{})
	if err != nil {
		t.Fatal(err)
	}
	tree := hardwaretest.New(t)
	tree.Disk("sda")
	for file, text := range files {
		if _, target, ok := strings.Cut(text, "\nWantedBy="); ok && strings.Contains(text, "--"+ReportFlag) {
			tree.Write(filepath.Join(unitDir, strings.TrimSpace(target)+".wants"), filepath.Base(file), text)
		}
	}
	if hw, err := tree.Hardware(); err != nil || !hw.ReportsBoot {
		t.Error("the runner would not wait for the boot report:", err)
	}
}
