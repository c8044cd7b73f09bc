package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sys/unix"
	"golang.org/x/text/width"

	"github.com/redoubt-dr/redoubt/internal/base/when"
)

// screen is a terminal that a person reads. Output for it has local times, fits its width, and may
// have colour. Output for pipes and files has no screen, and none of this applies to it.
type screen struct {
	file   *os.File
	wide   *bool // the flag --wide
	colour bool
}

// newScreen returns nil unless w is a terminal.
func newScreen(w io.Writer, wide *bool) *screen {
	f, ok := terminalOf(w)
	if !ok {
		return nil
	}
	return &screen{file: f, wide: wide, colour: os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"}
}

// screenOf returns the screen that w writes to, or nil.
func screenOf(w io.Writer) *screen {
	s, _ := w.(safeWriter)
	return s.screen
}

// columns returns the width to fit. It asks each time, because a window can be resized during a watch.
func (s *screen) columns() int {
	const unlimited, usual = 1 << 30, 80
	if *s.wide {
		return unlimited
	}
	if size, err := unix.IoctlGetWinsize(int(s.file.Fd()), unix.TIOCGWINSZ); err == nil && size.Col > 0 {
		return int(size.Col)
	}
	n, _ := strconv.Atoi(os.Getenv("COLUMNS")) // serial consoles report no size
	return cmp.Or(max(n, 0), usual)
}

const (
	green  = "\x1b[32m"
	yellow = "\x1b[33m"
	red    = "\x1b[1;31m"
	plain  = "\x1b[0m"
)

var healthColours = map[string]string{
	"normal": green, "ok": green, "passed": green,
	"warning": yellow, "warned": yellow,
	"critical": red, "failed": red, "problem": red,
}

// healthLabels are the columns and fields whose values are health, and not names that a user chose.
var healthLabels = map[string]bool{"HEALTH": true, "LEVEL": true, "SEVERITY": true, "RESULT": true, "VERDICT": true, "OUTCOME": true}

// paint colours the value of the column or field label, if it is a level of health.
func (s *screen) paint(label, value string) string {
	if code := healthColours[strings.ToLower(value)]; code != "" && s.colour && healthLabels[strings.ToUpper(label)] {
		return code + value + plain
	}
	return value
}

// literalLabels are the columns and fields whose values users copy. They are never changed or wrapped,
// even if they contain spaces or look like a time.
var literalLabels = map[string]bool{"NAME": true, "PATH": true, "FILE": true, "SOCKET": true, "VALUE": true, "--AT": true}

func isLiteral(label string) bool { return literalLabels[strings.ToUpper(label)] }

var (
	// stampInText matches an RFC 3339 time that is a word of its own. After a flag, as in a hint, it
	// is part of a command to copy.
	stampInText = regexp.MustCompile(`(--[a-z-]+ |^|[\s(])(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d))(\)|[,.;:]?(?:\s|$))`)
	// localStamp matches what when.Format and when.FormatZone write.
	localStamp = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d( UTC| [+-]\d\d:\d\d)?`)
)

// localTimes rewrites the times in a message as local times with their offset. Working on the text
// covers the messages of daemons too, whatever their version.
func localTimes(text string) string {
	for range 2 { // two times in a row share the space between them
		text = stampInText.ReplaceAllStringFunc(text, func(found string) string {
			m := stampInText.FindStringSubmatch(found)
			t, err := time.Parse(time.RFC3339Nano, m[2])
			if err != nil || strings.HasPrefix(m[1], "--") {
				return found
			}
			return m[1] + when.FormatZone(t.Local()) + m[3]
		})
	}
	return text
}

// stampFor writes t in layout, except on a screen, where it becomes a local time like any other.
func stampFor(w io.Writer, t time.Time, layout string) string {
	if screenOf(w) != nil {
		layout = time.RFC3339Nano
	}
	return t.Format(layout)
}

// displayWidth returns how many columns of a terminal s takes.
func displayWidth(s string) (n int) {
	for _, r := range s {
		switch kind := width.LookupRune(r).Kind(); {
		case unicode.In(r, unicode.Mn, unicode.Me, unicode.Cf) && r != '\u00ad', r >= 0x1160 && r <= 0x11ff: // the latter are parts of Hangul syllables
		case kind == width.EastAsianWide, kind == width.EastAsianFullwidth:
			n += 2
		default:
			n++
		}
	}
	return n
}

// wrapWords breaks an escaped text at spaces into lines of at most limit columns. Times stay whole,
// and so does a word that is longer than limit.
func wrapWords(text string, limit int) []string {
	if displayWidth(text) <= limit {
		return []string{text}
	}
	const glue = "\x00" // an escaped text cannot contain it
	text = localStamp.ReplaceAllStringFunc(text, func(t string) string { return strings.ReplaceAll(t, " ", glue) })
	var lines []string
	for word := range strings.SplitSeq(text, " ") {
		word = strings.ReplaceAll(word, glue, " ")
		if last := len(lines) - 1; last >= 0 && displayWidth(lines[last])+1+displayWidth(word) <= limit {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}

// wrapAfter returns label and text in lines of at most limit columns, with the text aligned after the label.
func wrapAfter(label, text string, limit int) string {
	n := displayWidth(label)
	return label + strings.Join(wrapWords(text, limit-n), "\n"+strings.Repeat(" ", n))
}

// printNote prints a line of prose next to a table. On a screen, it wraps the line between words.
func printNote(w io.Writer, format string, v ...any) {
	text := fmt.Sprintf(format, v...)
	if s := screenOf(w); s != nil {
		text = localTimes(oneLine(text))
		if displayWidth(text) > s.columns() {
			text = strings.Join(wrapWords(text, s.columns()-len(gutter)), "\n"+gutter)
		}
	}
	fmt.Fprintln(w, text)
}
