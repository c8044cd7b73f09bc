package vm

import (
	"strings"
	"unicode"

	"github.com/redoubt-dr/redoubt"
)

// Printable returns a text that a host has reported, fit for a terminal.
func Printable(text string) string {
	return redoubt.Clip(strings.Join(strings.FieldsFunc(text, unicode.IsControl), " "), 1000)
}
