package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOneErrorInAPlan(t *testing.T) {
	file := filepath.Join(t.TempDir(), "plan.yaml")
	if err := os.WriteFile(file, []byte("```yaml\nname: web\n```\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	runInSimulator(t.Context(), nil, []string{"plan", "validate", "--offline", file}, &out)
	if text := out.String(); !strings.Contains(text, "Markdown") || !strings.Contains(text, "has 1 error") || strings.Contains(text, "1 errors") {
		t.Error(text)
	}
}
