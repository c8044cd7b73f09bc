// Package shell builds command lines for a POSIX shell.
package shell

import (
	"regexp"
	"strings"
)

// Quote returns s in single quotes, so that a shell reads it as one word and expands nothing in it.
func Quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

var plain = regexp.MustCompile(`^[A-Za-z0-9._/-]+$`)

// Word is like Quote, but leaves a name or path without special characters as it is.
func Word(s string) string {
	if plain.MatchString(s) {
		return s
	}
	return Quote(s)
}
