package filerestore

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
)

// Source is a path in a recovery point that is being copied. Its methods find the cases in which an
// exact copy of that path is not what the user needs.
type Source struct {
	Client       *admin.Client
	Group, Point string
	Path         string // /VOLUME/PATH
	Host         *Host  // nil except on the protected host

	// Command and At are for the commands that warnings suggest: "redoubt files get", and the user's
	// choice of a recovery point, which may be empty.
	Command, At string
}

func (s Source) list(ctx context.Context, name string) (*adminv1.ListFilesResponse, error) {
	r, err := s.Client.ListFiles(ctx, &adminv1.ListFilesRequest{Group: s.Group, Point: s.Point, Path: []byte(name)})
	return r, admin.FromConnect(s.Client.Target(), adminv1connect.AdminServiceListFilesProcedure, err)
}

// LinkAdvice says where a symbolic link points, and how to get that file.
func (s Source) LinkAdvice(ctx context.Context, target string) string {
	ctx, cancel := context.WithTimeout(ctx, adviceLimit)
	defer cancel()
	text := fmt.Sprintf("%q is only a symbolic link to %q", s.Path, target)
	for _, name := range s.linkTargets(target) {
		if _, err := s.list(ctx, name); err != nil {
			continue
		}
		command := fmt.Sprintf("%s %s %s", s.Command, s.Group, shell.Word(name))
		if id, ok := strings.CutPrefix(s.At, "branch:"); ok {
			command += " --branch " + shell.Word(id)
		} else if s.At != "" {
			command += " --at " + s.Point
		}
		return text + "; for the content, run: " + command
	}
	return text + ", which was not found in this recovery point"
}

// linkTargets returns each /VOLUME/PATH that the target of a link may mean.
func (s Source) linkTargets(target string) []string {
	if s.Host != nil {
		if p, err := s.Host.Locate(s.Path); err == nil {
			defer p.Dir.Close()
			if !path.IsAbs(target) {
				target = path.Join(path.Dir(p.Original), target)
			}
			if name := s.Host.VolumePath(target); s.Host.mountOf(resolveParents(target)).top != "" {
				return []string{name}
			}
			return nil
		}
	}
	if !path.IsAbs(target) {
		return []string{path.Join(path.Dir(s.Path), target)}
	}
	// The volume may be a root file system. With LVM, its name has two parts.
	parts := strings.Split(s.Path, "/")
	return []string{path.Join("/", parts[1], target), path.Join("/", path.Join(parts[:min(3, len(parts)-1)]...), target)}
}

// dataDirectories describes the databases whose files are usable only together. A copy that has a
// part must also have the file that marks the whole.
var dataDirectories = []struct {
	name        string
	part, whole *regexp.Regexp
}{
	{"PostgreSQL", regexp.MustCompile(`/((base/\d+|global|PG_\d+_\d+/\d+)/(\d+(_fsm|_vm|_init)?(\.\d+)?|pg_control|pg_filenode\.map)|pg_(wal|xact)/[0-9A-F]{4,24})$`),
		regexp.MustCompile(`(^|/)global/pg_control$`)},
	{"MariaDB or MySQL", regexp.MustCompile(`(\.(ibd|frm|MYD|MYI|MAD|MAI)|/ibdata\d+|/ib_logfile\d+)$`), regexp.MustCompile(`(^|/)ibdata1$`)},
}

// writebackDelay is how long Linux may keep a new file's content in memory, with a margin.
const writebackDelay = time.Minute

// Inspector is an admin.TreeSink that looks at the entries on their way to another sink.
type Inspector struct {
	admin.TreeSink
	Source
	Listed *adminv1.ListFilesResponse // for Source.Path
	// Only is as in the request. The tree then starts that far above Source.Path.
	Only string

	top         *adminv1.TreeEntry // the entry of Source.Path, once it has passed
	part, whole [2]bool            // by the index in dataDirectories
	unwritten   []string
}

// Entry inspects e, and passes it on.
func (i *Inspector) Entry(e *adminv1.TreeEntry) error {
	if name := path.Clean(string(e.GetPath())); i.Only == "" {
		i.inspect(name, e)
	} else if below, ok := under(i.Only, name); ok {
		i.inspect(path.Clean(below), e)
	}
	return i.TreeSink.Entry(e)
}

func (i *Inspector) inspect(name string, e *adminv1.TreeEntry) {
	if name == "." {
		i.top = e
	}
	if e.GetMode()&unix.S_IFMT != unix.S_IFREG {
		return
	}
	full := path.Join(i.Path, name)
	for n, d := range dataDirectories {
		if d.part.MatchString(full) {
			i.part[n], i.whole[n] = true, i.whole[n] || d.whole.MatchString(name)
		}
	}
	if empty := e.GetSize() == 0 && len(e.GetHardLink()) == 0; empty && i.Listed.GetTime().AsTime().Sub(e.GetModified().AsTime()).Abs() < writebackDelay {
		i.unwritten = append(i.unwritten, full)
	}
}

// InspectFile takes the place of a tree, for a regular file that is copied in another way.
func (i *Inspector) InspectFile(e *adminv1.FileEntry) {
	i.inspect(".", &adminv1.TreeEntry{Mode: unix.S_IFREG, Size: e.GetSize(), Modified: e.GetModified()})
}

// Warnings describes what is wrong with the entries that have passed, apart from missing Companions.
func (i *Inspector) Warnings(ctx context.Context) (warnings []string) {
	const unsynced = "a file's content reaches the disk only when it is synced, or after about 30 seconds"
	switch kind := i.top.GetMode() & unix.S_IFMT; {
	case kind == unix.S_IFLNK:
		warnings = append(warnings, i.LinkAdvice(ctx, string(i.top.GetTarget())))
	case kind == unix.S_IFREG && len(i.unwritten) > 0 && len(i.Listed.GetWarnings()) > 0: // the node has warned of it
	case kind == unix.S_IFREG && i.top.GetSize() == 0:
		warnings = append(warnings, fmt.Sprintf("%q is empty in this recovery point; %s; to look for another version, run: redoubt files versions %s %s",
			i.Path, unsynced, i.Group, shell.Word(i.Path)))
	case len(i.unwritten) > 0:
		warnings = append(warnings, fmt.Sprintf("files that were written just before this recovery point are empty in it: %s; %s", someOf(i.unwritten), unsynced))
	}
	for n, d := range dataDirectories {
		if i.part[n] && (!i.whole[n] || i.top.GetMode()&unix.S_IFMT != unix.S_IFDIR) {
			warnings = append(warnings, fmt.Sprintf("%q looks like part of a %s data directory, whose files work only together; stop the server, and restore the whole data directory from one recovery point", i.Path, d.name))
		}
	}
	return warnings
}

// someOf quotes the first few names, and counts the others.
func someOf(names []string) string {
	const most = 10
	var quoted []string
	for _, name := range names[:min(len(names), most)] {
		quoted = append(quoted, fmt.Sprintf("%q", name))
	}
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(quoted, ", "), len(names)-most)
	}
	return strings.Join(quoted, ", ")
}
