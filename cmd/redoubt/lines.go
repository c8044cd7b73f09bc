package main

import (
	"io"
	"strings"
)

// printDump prints the text that dump writes about dir. With --json it is a list of lines.
func (a *app) printDump(dir string, dump func(io.Writer) error) error {
	if !a.json {
		return dump(verbatim(a.out))
	}
	var b strings.Builder
	if err := dump(&b); err != nil {
		return err
	}
	lines := []string{}
	if s := strings.TrimSuffix(b.String(), "\n"); s != "" {
		lines = strings.Split(s, "\n")
	}
	return a.printJSON(map[string]any{"dir": dir, "lines": lines})
}
