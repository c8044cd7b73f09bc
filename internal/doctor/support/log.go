package support

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	logLines = 5000
	logBytes = 4 << 20
)

// readLog returns the end of a log file or, without one, of the daemon's entries in the systemd journal.
func readLog(ctx context.Context, path string) ([]byte, error) {
	if path == "" {
		out, err := exec.CommandContext(ctx, "journalctl", "--unit=redoubtd*", "--lines="+strconv.Itoa(logLines), "--output=short-iso", "--no-pager", "--quiet", "--all").Output()
		if err == nil && len(out) == 0 {
			err = errors.New("it has no entries of redoubtd")
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the systemd journal: %w; run the command as root, or name a log file with --log", err)
		}
		return lastLines(out), nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	out, err := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-logBytes-1), logBytes+1))
	return lastLines(out), err
}

// lastLines returns the whole lines among the last logBytes.
func lastLines(log []byte) []byte {
	if len(log) > logBytes {
		_, log, _ = bytes.Cut(log[len(log)-logBytes:], []byte("\n"))
	}
	return log
}

var (
	journalPrefix = regexp.MustCompile(`^[0-9]{4}-[0-9]{2}-[0-9]{2}T\S+ \S+ ([^\s\[:]+)(\[[0-9]+\])?: `)
	textAttribute = regexp.MustCompile(`^([^\s="]+)=("(?:[^"\\]|\\.)*"|\S*)\s*`)
	// plainLine matches what the daemon prints when it cannot start or crashes.
	plainLine = regexp.MustCompile(`^((error|hint|warning|panic|fatal error): |goroutine [0-9]+ |created by |\s*\S+\.(go|s):[0-9]+( |$))`)
	// stackFrame matches a call in a stack trace. Its arguments are words of memory.
	stackFrame = regexp.MustCompile(`^([\w./*()\[\]-]+\.[\w.*()\[\]-]+)\([^()]*\)$`)
	quotedText = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
)

// redactLog keeps the lines of known forms, and redacts their fields.
func redactLog(log []byte) []byte {
	var out bytes.Buffer
	for line := range strings.Lines(string(log)) {
		line = strings.TrimRight(line, "\r\n")
		var program string
		if m := journalPrefix.FindStringSubmatch(line); m != nil {
			out.WriteString(m[0])
			line, program = line[len(m[0]):], m[1]
		}
		switch record := parseRecord(line); {
		case record != nil:
			line = formatRecord(record)
		case program == "systemd":
			line = scrub(line)
		case plainLine.MatchString(line):
			line = scrub(withoutQuotes(line))
		case stackFrame.MatchString(line):
			line = stackFrame.ReplaceAllString(line, "$1(...)")
		case line != "":
			line = omitted
		}
		out.WriteString(line + "\n")
	}
	return out.Bytes()
}

// withoutQuotes removes the values that an error about the configuration quotes from the file.
func withoutQuotes(text string) string { return quotedText.ReplaceAllString(text, omitted) }

// attribute is a field of a log record. Nested fields have dotted keys.
type attribute struct{ key, value string }

// parseRecord reads a record of log/slog in either format. It returns nil for any other line.
func parseRecord(line string) (record []attribute) {
	if strings.HasPrefix(line, `{"time":`) {
		fields, err := decodeJSON([]byte(line))
		if err != nil {
			return nil
		}
		for _, key := range []string{"time", "level", "msg"} {
			record = append(record, attribute{key, fmt.Sprint(fields[key])})
			delete(fields, key)
		}
		return append(record, flatten("", fields)...)
	}
	if !strings.HasPrefix(line, "time=") {
		return nil
	}
	for m := textAttribute.FindStringSubmatch(line); m != nil; m = textAttribute.FindStringSubmatch(line) {
		value, err := strconv.Unquote(m[2])
		if err != nil {
			value = m[2]
		}
		record, line = append(record, attribute{m[1], value}), line[len(m[0]):]
	}
	return record
}

func flatten(prefix string, fields map[string]any) (out []attribute) {
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		if nested, ok := fields[key].(map[string]any); ok {
			out = append(out, flatten(prefix+key+".", nested)...)
		} else {
			out = append(out, attribute{prefix + key, fmt.Sprint(fields[key])})
		}
	}
	return out
}

// requestFields are the included fields of a logged admin call. All others are omitted, even numbers.
var requestFields = wordSet(`request.group request.disk request.node request.host request.kind request.role request.at request.point request.force`)

// privateCalls matches the admin calls whose errors may name files inside a disk, or quote an
// alert channel's settings.
var privateCalls = regexp.MustCompile(`File|Tree|Bisect|Alert`)

func formatRecord(record []attribute) string {
	private := slices.ContainsFunc(record, func(a attribute) bool { return a.key == "procedure" && privateCalls.MatchString(a.value) })
	var words []string
	for _, a := range record {
		value := redactText(a.key, a.value)
		switch {
		case requestFields[a.key]:
			value = scrub(a.value)
		case strings.HasPrefix(a.key, "request"), private && a.key == "error":
			value = omitted
		}
		if value == "" || strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r == '"' || r == '=' || !strconv.IsPrint(r) }) {
			value = strconv.Quote(value)
		}
		words = append(words, a.key+"="+value)
	}
	return strings.Join(words, " ")
}
