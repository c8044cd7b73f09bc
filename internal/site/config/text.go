package config

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/token"
)

var byteOrderMark = []byte("\ufeff")

// text returns what an editor saved as YAML without its byte-order mark, or says
// that it is in an encoding of which nothing can be read. It replaces CRLF with LF, because
// the YAML library counts a comment that ends with CRLF as two lines.
func text(b []byte) ([]byte, *Fault) {
	if bytes.IndexByte(b, 0) >= 0 || bytes.HasPrefix(b, []byte{0xFF, 0xFE}) || bytes.HasPrefix(b, []byte{0xFE, 0xFF}) {
		return nil, &Fault{Message: "the file is UTF-16 text", Hint: "convert it to UTF-8 with iconv -f UTF-16 -t UTF-8"}
	}
	return bytes.ReplaceAll(bytes.TrimPrefix(b, byteOrderMark), []byte("\r\n"), []byte("\n")), nil
}

// oddSpace finds a space that looks like one, and is none for YAML, where YAML
// needs one: before and after a key.
var oddSpace = regexp.MustCompile(`^[^#]*?(?:^[ \t-]*|:)([\x{a0}\x{1680}\x{2000}-\x{200b}\x{202f}\x{205f}\x{3000}\x{feff}])`)

// blameSpaces replaces faults that come of odd spaces by the spaces. What follows
// one is misread up to any line, unless the text as a whole was understood.
func blameSpaces(b []byte, faults Faults, understood bool) Faults {
	if len(faults) == 0 {
		return nil
	}
	odd := map[int]Fault{} // by line
	for i, line := range strings.Split(string(b), "\n") {
		m := oddSpace.FindStringSubmatchIndex(line)
		if m == nil {
			continue
		}
		r, _ := utf8.DecodeRuneInString(line[m[2]:])
		odd[i+1] = Fault{
			Line: i + 1, Column: 1 + utf8.RuneCountInString(line[:m[2]]),
			Message: fmt.Sprintf("YAML does not accept the character %U as a space", r), Hint: "replace it with an ordinary space",
		}
		if !understood {
			return Faults{odd[i+1]}
		}
	}
	for i, f := range faults {
		if o, ok := odd[f.Line]; ok {
			faults[i] = o
		}
	}
	return slices.Compact(faults)
}

// blameLayout names the cause of a syntax error, if that is a Markdown fence or a tab at the start of a line.
func blameLayout(b []byte, f *Fault) {
	for i, line := range strings.Split(string(b), "\n") {
		indent := line[:len(line)-len(strings.TrimLeft(line, " \t"))]
		if strings.HasPrefix(line, "```") {
			*f = Fault{Line: i + 1, Column: 1, Message: "the file contains a Markdown code fence", Hint: "remove the lines that begin with ```"}
			return
		} else if tab := strings.IndexByte(indent, '\t'); tab >= 0 && i+1 == f.Line {
			f.Column, f.Message, f.Hint = tab+1, "YAML does not accept a tab as indentation", "indent with two spaces per level"
		}
	}
}

// singleQuotes is what to do about a \ that stands for itself.
const singleQuotes = `use single quotes for a literal backslash`

// badEscape returns the first escape in double quotes whose digits are none: the
// YAML library takes them for a character.
func badEscape(b []byte) *Fault {
	if !bytes.Contains(b, []byte(`\`)) {
		return nil
	}
	all := []rune(string(b))
	lines := []int{0} // where they begin
	for i, r := range all {
		if r == '\n' {
			lines = append(lines, i+1)
		}
	}
	for _, tk := range lexer.Tokenize(string(b)) {
		if tk.Type != token.DoubleQuoteType && tk.Type != token.InvalidType || tk.Position == nil || tk.Position.Line > len(lines) {
			continue
		}
		at := lines[tk.Position.Line-1] + tk.Position.Column - 1
		if at >= len(all) || all[at] != '"' {
			continue
		}
		for i := at + 1; i < len(all) && all[i] != '"'; i++ {
			if all[i] != '\\' || i+1 == len(all) {
				continue
			}
			if says := escape(all[i+1:]); says != "" {
				line, _ := slices.BinarySearch(lines, i+1) // how many begin up to i
				return &Fault{Line: line, Column: i - lines[line-1] + 1, Message: fmt.Sprintf(`\%c in double quotes %s`, all[i+1], says), Hint: singleQuotes}
			}
			i++
		}
	}
	return nil
}

// escape says what is wrong with the escape whose text after the \ begins s.
func escape(s []rune) string {
	digits := map[rune]int{'x': 2, 'u': 4, 'U': 8}[s[0]]
	if len(s) > digits && strings.Trim(string(s[1:1+digits]), "0123456789abcdefABCDEF") == "" {
		return ""
	}
	return fmt.Sprintf("needs %d hexadecimal digits", digits)
}
