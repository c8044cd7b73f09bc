// Package shell builds command lines for a POSIX shell.
package shell

import "strings"

// Quote returns s in single quotes, so that a shell reads it as one word and expands nothing in it.
func Quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
