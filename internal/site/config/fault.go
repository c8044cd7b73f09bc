package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Fault is one thing that is wrong with a configuration.
type Fault struct {
	Line, Column int    // where it stands in the file, from 1; 0 if the key is missing
	Key          string // such as source.groups[0].journal.max
	Message      string
	Hint         string // may be empty
}

// String returns "LINE:COLUMN: KEY: MESSAGE (HINT)".
func (f Fault) String() string {
	var b strings.Builder
	if f.Line > 0 {
		fmt.Fprintf(&b, "%d:%d: ", f.Line, f.Column)
	}
	if f.Key != "" {
		b.WriteString(f.Key + ": ")
	}
	b.WriteString(f.Message)
	if f.Hint != "" {
		b.WriteString(" (" + f.Hint + ")")
	}
	return b.String()
}

// Faults are all the faults of a configuration, in the order of the file. As
// an error it wraps redoubt.ErrInvalid.
type Faults []Fault

// Add appends a fault without a position.
func (fs *Faults) Add(key, message, hint string) {
	*fs = append(*fs, Fault{Key: key, Message: message, Hint: hint})
}

// CheckName adds a fault unless s is a valid name. what is the kind of thing that s names.
func (fs *Faults) CheckName(key, what, s string) {
	if s == "" {
		fs.Add(key, "is missing", "")
	} else if err := redoubt.ValidName(what, s); err != nil {
		fs.Add(key, strconv.Quote(s)+" is not valid", redoubt.Hint(err))
	}
}

// CheckUnique records in seen that key has the value, and adds a fault if another key has it too.
func (fs *Faults) CheckUnique(seen map[string]string, value, key string) {
	if first, ok := seen[value]; ok && value != "" {
		fs.Add(key, strconv.Quote(value)+" is used twice", "first at "+first)
		return
	}
	seen[value] = key
}

// Error returns one fault a line.
func (fs Faults) Error() string {
	lines := make([]string, len(fs))
	for i, f := range fs {
		lines[i] = f.String()
	}
	if len(lines) == 1 {
		return lines[0]
	}
	return fmt.Sprintf("%d problems\n  %s", len(fs), strings.Join(lines, "\n  "))
}

// Unwrap returns redoubt.ErrInvalid.
func (fs Faults) Unwrap() error { return redoubt.ErrInvalid }

func (fs Faults) sorted() Faults {
	slices.SortStableFunc(fs, func(a, b Fault) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
	})
	return fs
}

// below has the faults name their keys as seen from key.
func (fs Faults) below(key string) Faults {
	for i := range fs {
		fs[i].Key = strings.TrimPrefix(fs[i].Key, key+".")
		fs[i].Hint = strings.Replace(fs[i].Hint, "first at "+key+".", "first at ", 1)
	}
	return fs
}

func (fs Faults) orNil() error {
	if len(fs) == 0 {
		return nil
	}
	return fs
}
