package attachment

import (
	"os"
	"strings"
	"testing"
)

func TestPersistentAttachNamesAMissingDriver(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // no modprobe
	for list, missing := range map[string]bool{"Block devices:\n  7 loop\n": true, "Block devices:\n 43 nbd\n": false} {
		devices := t.TempDir() + "/devices"
		if err := os.WriteFile(devices, []byte(list), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := requireNBD(t.Context(), devices); (err != nil) != missing || missing && !strings.Contains(err.Error(), "no NBD driver") {
			t.Errorf("%q: %v", list, err)
		}
	}
}
