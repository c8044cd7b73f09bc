package daemon

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func TestTestSwitchesAreLogged(t *testing.T) {
	start := func() string {
		var log strings.Builder
		if err := Run(t.Context(), thisMachine(), &config.Config{Identity: t.TempDir()}, slog.New(slog.NewTextHandler(&log, nil))); err == nil {
			t.Fatal("a daemon without a certificate has started")
		}
		return log.String()
	}
	if log := start(); strings.Contains(log, "test switch") {
		t.Errorf("without a switch, the log has %s", log)
	}
	for _, variable := range []string{"REDOUBT_CRASH_AT", "REDOUBT_CRASH_FILE", "REDOUBT_STOP_AT", "REDOUBT_DEMO_STATE"} {
		t.Setenv(variable, "nowhere")
		if log := start(); !strings.Contains(log, "variable="+variable+" value=nowhere") {
			t.Errorf("with %s, the log has %q", variable, log)
		}
	}
}
