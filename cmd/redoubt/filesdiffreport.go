package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/restore/filediff"
)

// diffReport prints the changes of one comparison as they are found.
type diffReport struct {
	*fileDiff
	old, next *diffSide

	begun             bool
	changes           int
	damaged, unopened int // paths that cannot be read in a recovery point, and in the live file system
}

// jsonChange is an element of "changes" in the JSON output.
type jsonChange struct {
	Path    string          `json:"path"`
	RawPath []byte          `json:"raw_path,omitempty"` // if the path is not UTF-8
	Change  string          `json:"change"`
	Aspects []string        `json:"aspects"`
	Old     *filediff.State `json:"old"`
	New     *filediff.State `json:"new"`
	Form    filediff.Form   `json:"form"`
	Diff    string          `json:"diff"`
	Problem string          `json:"problem"`
}

func (s *diffSide) String() string {
	if s.Point == livePoint {
		return livePoint
	}
	return "point " + s.Point + " of " + s.Time
}

// write prints the bytes of files as they are, unless they could control a terminal.
func (r *diffReport) write(text string) error {
	if _, onTerminal := terminalOf(r.out); onTerminal && !r.json {
		text = escape(text, "\n\t")
	}
	if _, err := io.WriteString(raw(r.out), text); err != nil {
		return fmt.Errorf("write the differences: %w", err)
	}
	return nil
}

func (r *diffReport) writeJSON(before string, v any, after string) error {
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return err
	}
	return r.write(before + strings.TrimSuffix(b.String(), "\n") + after)
}

// begin names the two sides.
func (r *diffReport) begin() error {
	r.begun = true
	if r.wait.end(); r.json {
		return cmp.Or(r.writeJSON(`{"old":`, r.old, ""), r.writeJSON(`,"new":`, r.next, `,"changes":[`))
	}
	r.echo("comparing %s with %s", r.old, strings.Replace(r.next.String(), livePoint, "the live files", 1))
	return nil
}

func (r *diffReport) add(c filediff.Change) error {
	separator := ",\n"
	if !r.begun {
		if err := r.begin(); err != nil {
			return err
		}
		separator = "\n"
	}
	name := c.Path
	if item := cmp.Or(c.New, c.Old, c.Unknown); name == "." && (c.Unknown != nil || item.Type() != unix.S_IFDIR) {
		name = path.Base(r.path)
	}
	out := jsonChange{Path: name, Change: c.Kind(), Aspects: c.Aspects(), Old: filediff.StateOf(c.Old), New: filediff.StateOf(c.New),
		Form: c.Form, Diff: c.Unified(name, r.old.String(), r.next.String())}
	if c.Unknown != nil {
		out.Change, out.Problem = r.notCompared(name, c), c.Unknown.Problem
	} else {
		r.changes++
	}
	if !utf8.ValidString(name) {
		out.RawPath = []byte(name)
	}
	switch {
	case r.json:
		return r.writeJSON(separator, out, "")
	case c.Unknown != nil:
		return nil
	}
	return r.write(c.Summary(name) + "\n" + out.Diff)
}

// notCompared reports a path that one side cannot show, and returns its kind of change.
func (r *diffReport) notCompared(name string, c filediff.Change) string {
	where := "a recovery point"
	switch {
	case c.Unknown.Mount && c.Path != ".":
		r.echo("%s is not compared, because %s", filediff.Quote(name), c.Unknown.Problem)
		return "skipped"
	case c.Unknown.Live:
		r.unopened, where = r.unopened+1, "the live file system"
	default:
		r.damaged++
	}
	if !r.json {
		r.warn([]string{fmt.Sprintf("%s cannot be read in %s: %s", filediff.Quote(name), where, c.Unknown.Problem)})
	}
	return "unreadable"
}

// finish ends the output, and sets the exit code.
func (r *diffReport) finish() error {
	if !r.begun {
		if err := r.begin(); err != nil {
			return err
		}
	}
	unread := r.damaged + r.unopened
	if r.json {
		if err := r.write(fmt.Sprintf("\n],\"different\":%t,\"complete\":%t}\n", r.changes > 0, unread == 0)); err != nil {
			return err
		}
	}
	switch r.topType {
	case unix.S_IFLNK:
		r.echo("the path is a symbolic link, so only its target's name is compared; to compare content, give the path that it leads to")
	case unix.S_IFDIR:
		if !r.allContent {
			r.echo("files with the same size, inode and times were not read; add --content to find data that reached the disk at another moment than its file's times")
		}
	}
	if r.differs = r.changes > 0; unread == 0 {
		return nil
	}
	condition, hint := redoubt.ErrFailed, "run the command as root, or compare with the newest recovery point by adding --until latest"
	if r.damaged > 0 {
		condition, hint = redoubt.ErrCorrupt, "try another recovery point for these paths"
	}
	return &redoubt.Error{Op: "compare", Object: fileName([]byte(r.path)), Hint: hint,
		Err: redoubt.NewRemoteError(fmt.Sprintf("the result is incomplete, because %d of the paths cannot be read", unread), condition)}
}
