package shell

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestShellReadsQuotedWordsUnchanged(t *testing.T) {
	words := []string{"", "plain", "two words", "it's", "'", "''", `'\''`, `"`, `back\slash\`, "$HOME", "$(echo x)", "`echo x`",
		"*", "~", "a;b|c&d", "#", "!", "-n", "line\nbreak\n", "\t", "größe", "\xff"}
	script := `printf '%s\000'`
	for _, w := range words {
		script += " " + Quote(w)
	}
	for _, w := range words {
		script += " " + Word(w)
	}
	words = slices.Repeat(words, 2)
	out, err := exec.CommandContext(t.Context(), "sh", "-c", script).Output()
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"); !slices.Equal(got, words) {
		t.Errorf("sh read %q, want %q", got, words)
	}
}
