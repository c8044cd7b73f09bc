package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Much of what the command prints comes from other users, scripts and guests. Two rules keep such
// text from controlling the terminal or passing for the command's own output:
//
//   - app.out and app.err are safeWriters, which show control characters as escapes such as \x1b.
//     JSON and the command's own colours and cursor movements go around them, through raw.
//   - A writer cannot tell whose line break it sees, so values lose theirs earlier: the answers of
//     nodes in ask, and all cells in tables and fields.

// safeWriter escapes the control characters of what is written, except line breaks and tabs.
type safeWriter struct {
	w      io.Writer
	json   *bool   // if it points to true, the stream is JSON and passes unchanged
	screen *screen // nil unless a person reads the stream on a terminal
}

func (s safeWriter) Write(p []byte) (int, error) {
	if s.json != nil && *s.json {
		return s.w.Write(p)
	}
	text := escape(strings.ReplaceAll(string(p), "\r\n", "\n"), "\n\t")
	if s.screen != nil {
		text = localTimes(text)
	}
	if _, err := io.WriteString(s.w, text); err != nil {
		return 0, err
	}
	return len(p), nil
}

// setUpTerminal adds what only people need: screens, --wide and completion.
func setUpTerminal(a *app, root *cobra.Command) {
	a.out = safeWriter{w: raw(a.out), json: &a.json, screen: newScreen(a.out, &a.wide)}
	a.err = safeWriter{w: raw(a.err), screen: newScreen(a.err, &a.wide)}
	root.PersistentFlags().BoolVar(&a.wide, "wide", false, "show all columns of tables, even if the terminal is too narrow")
	root.PersistentPreRun = func(c *cobra.Command, _ []string) {
		if c.Name() == cobra.ShellCompRequestCmd {
			addCompletions(a, root)
		}
	}
}

// raw returns the stream below a safeWriter.
func raw(w io.Writer) io.Writer {
	if s, ok := w.(safeWriter); ok {
		return s.w
	}
	return w
}

// terminalOf returns the terminal that w writes to, if it is one.
func terminalOf(w io.Writer) (*os.File, bool) {
	f, ok := raw(w).(*os.File)
	return f, ok && isTerminal(f)
}

// content returns where to print a stored file. It is unchanged, except that control characters are
// escaped on a terminal.
func (a *app) content() io.Writer {
	if _, ok := terminalOf(a.out); ok {
		return verbatim(a.out)
	}
	return raw(a.out)
}

// verbatim returns a writer that escapes control characters like w, but leaves times as they are.
func verbatim(w io.Writer) io.Writer {
	if s, ok := w.(safeWriter); ok {
		s.screen = nil
		return s
	}
	return w
}

// oneLine escapes all control characters of a value, line breaks too.
func oneLine(s string) string { return escape(s, "") }

// indent marks the later lines of a text as its continuation.
func indent(s string) string {
	lines := strings.Split(s, "\n")
	for i, line := range lines[1:] {
		if !strings.HasPrefix(line, "  ") {
			lines[i+1] = "  " + line
		}
	}
	return strings.Join(lines, "\n")
}

// escape writes invalid UTF-8 and the characters that control a terminal, except those in keep, as
// Go does in a string literal.
func escape(s, keep string) string {
	var b strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) && !strings.ContainsRune(keep, r):
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		default:
			b.WriteString(s[:size])
		}
		s = s[size:]
	}
	return b.String()
}

// multiLineFields hold the output of scripts, which is printed as an indented block.
var multiLineFields = map[protoreflect.Name]bool{"output": true, "output_tail": true}

// escapeLineBreaks makes one line of each string in an answer.
func escapeLineBreaks(m proto.Message) {
	_ = protorange.Range(m.ProtoReflect(), func(p protopath.Values) error { // fails only if this function does
		last := p.Index(-1)
		text, _ := last.Value.Interface().(string)
		if !strings.Contains(text, "\n") {
			return nil
		}
		line := protoreflect.ValueOfString(oneLine(strings.TrimRight(text, "\r\n")))
		switch parent := p.Index(-2).Value; last.Step.Kind() {
		case protopath.ListIndexStep:
			parent.List().Set(last.Step.ListIndex(), line)
		case protopath.MapIndexStep:
			parent.Map().Set(last.Step.MapIndex(), line)
		default:
			if field := last.Step.FieldDescriptor(); !multiLineFields[field.Name()] {
				parent.Message().Set(field, line)
			}
		}
		return nil
	})
}
