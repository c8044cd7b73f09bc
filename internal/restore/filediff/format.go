package filediff

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// Kind returns "added", "deleted" or "changed".
func (c Change) Kind() string {
	switch c.Differs {
	case filetree.Added:
		return "added"
	case filetree.Deleted:
		return "deleted"
	}
	return "changed"
}

var typeNames = map[uint32]string{unix.S_IFREG: "file", unix.S_IFDIR: "directory", unix.S_IFLNK: "link", unix.S_IFIFO: "pipe",
	unix.S_IFSOCK: "socket", unix.S_IFCHR: "character device", unix.S_IFBLK: "block device"}

// State describes a path in one tree.
type State struct {
	Type   string `json:"type"`
	Size   uint64 `json:"size"`
	Mode   string `json:"mode"`
	UID    uint32 `json:"uid"`
	GID    uint32 `json:"gid"`
	Target string `json:"target"` // of a symbolic link, or MAJOR:MINOR of a device
}

// StateOf returns nil if i is nil.
func StateOf(i *filetree.Item) *State {
	if i == nil {
		return nil
	}
	s := &State{typeNames[i.Type()], i.Size, fmt.Sprintf("%04o", i.Mode&0o7777), i.Uid, i.Gid, string(i.Target)}
	if i.Type() == unix.S_IFCHR || i.Type() == unix.S_IFBLK {
		s.Target = fmt.Sprintf("%d:%d", i.Major, i.Minor)
	}
	return s
}

// aspects has the name of each way in which a path can change, and the value to show for it, if any.
var aspects = []struct {
	bit   filetree.Difference
	name  string
	value func(*State) string
}{
	{filetree.Retyped, "type", (*State).describe},
	{filetree.Content, "content", nil},
	{filetree.Target, "target", func(s *State) string { return Quote(s.Target) }},
	{filetree.Mode, "mode", func(s *State) string { return s.Mode }},
	{filetree.Owner, "owner", func(s *State) string { return fmt.Sprintf("%d:%d", s.UID, s.GID) }},
	{filetree.Attributes, "attributes", nil},
}

func (s *State) describe() string {
	if s.Type == "link" {
		return "link to " + Quote(s.Target)
	}
	return s.Type
}

// Aspects returns the names of what changed in a path that both trees have.
func (c Change) Aspects() []string {
	names := []string{}
	for _, a := range aspects {
		if c.Differs&a.bit != 0 {
			names = append(names, a.name)
		}
	}
	return names
}

// Summary describes the change in one line, which patch(1) ignores.
func (c Change) Summary(name string) string {
	old, next := StateOf(c.Old), StateOf(c.New)
	var details []string
	for _, a := range aspects {
		if c.Differs&a.bit != 0 && a.value == nil {
			details = append(details, a.name)
		} else if c.Differs&a.bit != 0 {
			details = append(details, fmt.Sprintf("%s %s -> %s", a.name, a.value(old), a.value(next)))
		}
	}
	if old == nil {
		details = append(details, next.describe())
	} else if next == nil {
		details = append(details, old.describe())
	}
	line := fmt.Sprintf("%-7s %s: %s", c.Kind(), Quote(name), strings.Join(details, ", "))
	switch c.Form {
	case Binary:
		line += " (binary)"
	case Large:
		line += fmt.Sprintf(" (larger than %d MiB, so its lines are not shown)", MaxText>>20)
	}
	return line
}

// Unified returns the unified diff of a text file as "patch -p1" reads it, or "". The labels name the trees.
// It takes O(n log n) time for any text.
func (c Change) Unified(name, oldLabel, newLabel string) string {
	_, hunks, found := bytes.Cut(diff.Diff("", c.OldText, "", c.NewText), []byte("\n@@"))
	if !found {
		return ""
	}
	header := func(i *filetree.Item, prefix, label string) string {
		if i == nil {
			return "/dev/null"
		}
		return Quote(prefix+name) + "\t(" + label + ")"
	}
	return fmt.Sprintf("--- %s\n+++ %s\n@@%s", header(c.Old, "a/", oldLabel), header(c.New, "b/", newLabel), hunks)
}

// Quote writes an unusual name as a C string. Unlike a Go string, patch(1) can read that.
func Quote(name string) string {
	var b strings.Builder
	for rest := name; rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case r == utf8.RuneError || !unicode.IsPrint(r):
			for _, c := range []byte(rest[:size]) {
				fmt.Fprintf(&b, `\%03o`, c)
			}
		default:
			b.WriteRune(r)
		}
		rest = rest[size:]
	}
	if b.Len() == len(name) && !strings.Contains(name, " ") {
		return name
	}
	return `"` + b.String() + `"`
}
