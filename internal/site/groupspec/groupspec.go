// Package groupspec keeps the labels, settings and disk paths of each host's groups at the
// secondary site, so that a host that replaces a lost one can get them back.
//
// A host sends all of its Specs when it starts and after each change. The site stores them in one
// catalog document per host. It keeps the Spec of a group that the host leaves out for as long as
// it has the group itself, and marks that group as missing: a new, empty host therefore erases
// nothing. The calls and the document are described in docs/internals/formats/groups.md.
package groupspec

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/redoubt-dr/redoubt/internal/base/shell"
)

// The methods that a host calls at the secondary site.
const (
	MethodStore = "groups.store" // Specs by group name -> Stored
	MethodFind  = "groups.find"  // group name -> *Waiting, nil if that group does not wait
)

// Spec is what was configured for a group on its host. The host must not trust one that it gets
// from the site with a path or a script.
type Spec struct {
	Disks    []Disk            `json:"disks,omitempty"`
	Labels   map[string]string `json:"labels,omitempty"`
	Settings map[string]string `json:"settings,omitempty"` // by config.GroupKeys
}

// Disk is a disk of a Spec.
type Disk struct {
	Name   string `json:"name"`
	Path   string `json:"path,omitempty"`
	Format string `json:"format,omitempty"`
	Size   uint64 `json:"size,omitempty"` // only in a Waiting
}

// Waiting is a group that the site protects for a host that does not have it. Its disks are those
// of the catalog; the rest is what the host reported last.
type Waiting struct {
	Name       string `json:"name"`
	FailedOver bool   `json:"failed_over,omitempty"` // production is at the secondary site
	Reported   bool   `json:"reported,omitempty"`    // false: only the labels are known
	Spec
}

// Stored is the answer to MethodStore.
type Stored struct {
	Waiting []Waiting `json:"waiting,omitempty"`
	Again   bool      `json:"again,omitempty"` // nothing was stored, because the host sends too often
}

// DiskList returns the disks with their sizes, as "data (64.0 MiB), logs (1.0 GiB)".
func (w Waiting) DiskList(formatSize func(uint64) string) string {
	var disks []string
	for _, d := range w.Disks {
		disks = append(disks, fmt.Sprintf("%s (%s)", d.Name, formatSize(d.Size)))
	}
	return strings.Join(disks, ", ")
}

// Captured reports whether the group captures a VM or a server by snapshots. Its disks then have no paths.
func (s Spec) Captured() bool { return s.Settings["capture.vm"] != "" || s.isServer() }

func (s Spec) isServer() bool { return s.Settings["capture.server"] == "true" }

// CapturedHint says how a host gets a group with snapshot capture back.
func (w Waiting) CapturedHint() string {
	if w.isServer() {
		return "boot the image from redoubt server rescue-image once the group has failed over, or run redoubt server protect --claim if the server is intact (see docs/guides/servers.md)"
	}
	return "define the VM with its old UUID and disks of the old sizes (see docs/guides/snapshot-capture.md), then run " + w.Command()
}

var plainWord = regexp.MustCompile(`^[\w/.:,=+@-]+$`)

// Command returns the command that gives the group to its host, with the old paths. A path that
// is unknown, or would mean something to a shell, is shown as PATH.
func (w Waiting) Command() string {
	if w.Captured() {
		return "redoubt vm protect NAME"
	}
	command := "redoubt group adopt " + w.Name
	for _, d := range w.Disks {
		if !plainWord.MatchString(d.Path) {
			d.Path = "PATH"
		}
		command += " " + d.Name + "=" + d.Path
	}
	return command
}

// Assignments returns the pairs of a map in order, as KEY=VALUE words that are safe to print and
// to paste into a shell.
func Assignments(pairs map[string]string) string {
	var words []string
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		word := key + "=" + pairs[key]
		if !plainWord.MatchString(word) {
			word = shell.Quote(strings.Map(printable, word))
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func printable(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return ' '
}
