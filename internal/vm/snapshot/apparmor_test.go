package snapshot

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOnlyTheDenialsOfACutAreUndone(t *testing.T) {
	readOnly := func(image string) string { return `  "` + image + "\" rk,\n  deny \"" + image + "\" w,\n" }
	before := "  \"/base\" rwk,\n" + readOnly("/template")
	generated := readOnly("/base") + readOnly("/template") + readOnly("/new")
	want := strings.Replace(generated, `  deny "/base"`, `# deny "/base"`, 1)
	path := filepath.Join(t.TempDir(), "rules")
	for cut := range 2 {
		if err := os.WriteFile(path, []byte(generated), 0o600); err != nil {
			t.Fatal(err)
		}
		err := undoDenials(path, before)
		got, _ := os.ReadFile(path)
		if before = string(got); err != nil || before != want {
			t.Fatalf("cut %d: %v; got\n%swant\n%s", cut, err, got, want)
		}
	}
}
