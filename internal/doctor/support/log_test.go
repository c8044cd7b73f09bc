package support

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

func TestTheLogNamesNoFileInsideADisk(t *testing.T) {
	for _, procedure := range []string{adminv1connect.AdminServiceListFilesProcedure, adminv1connect.AdminServiceReadFileProcedure,
		adminv1connect.AdminServiceReadTreeProcedure, adminv1connect.AdminServiceListFileVersionsProcedure, adminv1connect.AdminServiceRestoreFilesProcedure,
		adminv1connect.AdminServiceBisectProcedure} {
		var log bytes.Buffer
		for _, h := range []slog.Handler{slog.NewTextHandler(&log, nil), slog.NewJSONHandler(&log, nil)} {
			slog.New(h).Info("admin call", "procedure", procedure, slog.Group("request", "group", "shop", "path", "/data/salaries"),
				"error", `read "/data/salaries" at recovery point 1:7 of shop: not found`)
		}
		if got := string(redactLog(log.Bytes())); strings.Contains(got, "salaries") || strings.Count(got, "request.group=shop") != 2 {
			t.Errorf("the archive has:\n%s", got)
		}
	}
}

func TestTheLogHasNoOutputOfAScript(t *testing.T) {
	for _, hint := range []string{
		"its last line: salaries", // versions 0.1.0 and 0.2.0
		"the script's last line of output: salaries",
	} {
		var log bytes.Buffer
		slog.New(slog.NewTextHandler(&log, nil)).Warn("a script failed", "hint", hint)
		if got := string(redactLog(log.Bytes())); strings.Contains(got, "salaries") || !strings.Contains(got, "last line") {
			t.Errorf("the archive has:\n%s", got)
		}
	}
}
