package vm

import (
	"strings"
	"unicode"

	"github.com/redoubt-dr/redoubt"
)

// Printable makes one line for a terminal of a text from another host, which an intruder may have written.
func Printable(text string) string {
	return redoubt.Clip(strings.Join(strings.FieldsFunc(text, unicode.IsControl), " "), 1000)
}
