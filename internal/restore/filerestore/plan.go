package filerestore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// Plan is what a restore will do to the files that exist. The steps are Compare, Check, the
// extraction, and Finish, which must follow only if the extraction was complete.
type Plan struct {
	filetree.Options
	Dir       *os.File // the parent of the destination
	Delete    bool     // remove what the recovery point lacks
	AllowOpen bool

	Changes   []Change
	Unchanged int // entries that are the same in the recovery point

	replaced, newer []liveFile // in the order of a listing
	stale           []string   // SQLite's files that would be applied to a restored database
	unknown         []string   // why some paths could not be compared
	blocked         []string   // paths of the recovery point that the extraction will leave out
	shared          bool       // other users can write to one of the replaced files
	obstacle        string     // the first reason why Delete is unsafe
	remedy          string     // for obstacle
}

// Change is what happens to one path.
type Change struct {
	Action string `json:"action"` // "create", "replace", "update", "remove" or "keep"
	Path   string `json:"path"`
	Reason string `json:"reason,omitempty"`
}

type liveFile struct {
	name  string // the whole path
	below string // the path in Plan.Dir
	id    fileID
}

func (p *Plan) stat(below string) (f liveFile, regular bool, err error) {
	var is unix.Stat_t
	err = unix.Fstatat(int(p.Dir.Fd()), below, &is, unix.AT_SYMLINK_NOFOLLOW)
	return liveFile{path.Join(p.Dir.Name(), below), below, fileID{is.Dev, is.Ino}}, is.Mode&unix.S_IFMT == unix.S_IFREG, err
}

// Exists reports whether a name in p.Dir is taken.
func (p *Plan) Exists(name string) bool { return exists(p.Dir, name) }

// Distrust forbids Delete. The refusal gives the first reason, with its remedy.
func (p *Plan) Distrust(why, remedy string) {
	if p.obstacle == "" {
		p.obstacle, p.remedy = why, remedy
	}
}

const restoreSeparately = "restore the subdirectories separately"

// Compare adds the restore of a tree under a name in p.Dir.
func (p *Plan) Compare(name string, point filetree.Listing) error {
	live := filetree.Live(p.Dir, name)
	if !p.InPlace { // The destination may then be a mount point.
		if fd, err := unix.Openat(int(p.Dir.Fd()), name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err == nil {
			top := os.NewFile(uintptr(fd), name)
			defer top.Close()
			live = filetree.Live(top, ".")
		}
	}
	top, _, _ := p.stat(name) // if it is missing, nothing is newer
	kept, databases := "", map[string]bool{}
	return filetree.Compare(point, live, func(pair filetree.Pair) error {
		if _, inKept := under(kept, pair.Path); kept != "" && (inKept || kept == ".") {
			return nil
		}
		f := liveFile{name: path.Join(p.Dir.Name(), name, pair.Path), below: path.Join(name, pair.Path)}
		if pair.New != nil {
			f.id = fileID{pair.New.Device, pair.New.Inode}
		}
		if pair.Old != nil && (p.Replace || pair.New == nil) && mayBeSQLite(pair.Old.Size) {
			databases[pair.Path] = true
		}
		change := Change{Path: f.name}
		switch {
		case pair.Unknown != nil:
			change.Action, change.Reason = "keep", pair.Unknown.Problem
			p.unknown = append(p.unknown, f.name)
			p.Distrust(fmt.Sprintf("%q cannot be compared: %s", f.name, change.Reason), restoreSeparately)
			if f, regular, _ := p.stat(f.below); regular && p.Replace {
				p.replaced = append(p.replaced, f)
			}
		case pair.New == nil:
			change.Action = "create"
		case pair.Old == nil && spared(f.name, pair.New):
			kept = pair.Path
			return nil
		case pair.Old == nil:
			if f.id.device != top.id.device {
				p.Distrust(fmt.Sprintf("%q is in another subvolume or file system", f.name), restoreSeparately)
			}
			if !p.Delete {
				kept = pair.Path // It is enough to name the directory.
			}
			p.addNewer(f, slices.ContainsFunc(sqliteSuffixes, func(suffix string) bool {
				database, ok := strings.CutSuffix(pair.Path, suffix)
				return ok && databases[database] && p.isSQLiteLog(f.below)
			}))
			return nil
		default:
			change.Action, change.Reason = p.existing(pair)
			if change.Action == "keep" {
				kept = pair.Path
				p.blocked = append(p.blocked, f.name)
				p.Distrust(fmt.Sprintf("%q cannot be restored: %s", f.name, change.Reason), "move it away first, or add --trust for a privileged program")
			} else if pair.New.Type() == unix.S_IFREG {
				p.shared = p.shared || pair.New.Mode&0o022 != 0 || int(pair.New.Uid) != os.Geteuid()
				p.replaced = append(p.replaced, f)
			}
		}
		if change.Action == "" {
			p.Unchanged++
		} else {
			p.Changes = append(p.Changes, change)
		}
		return nil
	})
}

// spared reports whether a file stays although the recovery point lacks it: what fsck has recovered,
// and sockets, which a running server would not create again.
func spared(name string, i *filetree.Item) bool {
	return strings.Contains(name+"/", "/lost+found/") || i.Type() == unix.S_IFSOCK
}

// existing says what filetree.Extractor does with a path that both trees have. The action is empty if nothing changes.
func (p *Plan) existing(pair filetree.Pair) (action, reason string) {
	wasDir, isDir, top := pair.Old.Type() == unix.S_IFDIR, pair.New.Type() == unix.S_IFDIR, pair.Path == "."
	var reasons []string
	for _, d := range []struct {
		bit  filetree.Difference
		text string
	}{
		{filetree.Retyped, "type"}, {filetree.Content, "content"}, {filetree.Unconfirmed, "possibly content"}, {filetree.Target, "target"},
		{filetree.Mode, fmt.Sprintf("mode %04o to %04o", pair.New.Mode&0o7777, pair.Old.Mode&0o7777)},
		{filetree.Owner, fmt.Sprintf("owner %d:%d to %d:%d", pair.New.Uid, pair.New.Gid, pair.Old.Uid, pair.Old.Gid)},
		{filetree.Attributes, "ACL or attributes"},
	} {
		if pair.Differs&d.bit != 0 {
			reasons = append(reasons, d.text)
		}
	}
	switch reason = strings.Join(reasons, ", "); {
	case wasDir && isDir && (reason == "" || !p.Replace || top && !p.InPlace):
		return "", ""
	case wasDir && isDir:
		return "update", reason
	case isDir || wasDir && top:
		return "keep", "it has another type in the recovery point"
	case !p.Replace:
		return "keep", "it already exists"
	case p.InPlace && p.LosesPrivileges(pair.Old.TreeEntry):
		return "keep", "a privileged program needs --trust"
	case reason == "":
		return "", ""
	}
	return "replace", reason
}

func (p *Plan) addNewer(f liveFile, stale bool) {
	if p.newer = append(p.newer, f); stale {
		p.stale = append(p.stale, f.name)
	}
	action := "keep"
	if p.Delete {
		action = "remove"
	}
	p.Changes = append(p.Changes, Change{action, f.name, "not in the recovery point"})
}

// AddDatabase looks at SQLite's files beside a name in p.Dir that a single file of the given size will
// get. restored lists the suffixes of those that come back with it.
func (p *Plan) AddDatabase(name string, size uint64, restored []string) {
	for _, suffix := range sqliteSuffixes {
		f, _, err := p.stat(name + suffix)
		switch comesBack := slices.Contains(restored, suffix); {
		case err != nil || !mayBeSQLite(size) || p.Exists(name) && !p.Replace:
		case comesBack && !p.Replace, !comesBack && p.isSQLiteLog(f.below):
			p.addNewer(f, true)
		}
	}
}

// isSQLiteLog reports whether a file in p.Dir is one that SQLite would apply to a database.
func (p *Plan) isSQLiteLog(below string) bool {
	if _, regular, _ := p.stat(below); !regular {
		return false
	}
	fd, err := unix.Openat(int(p.Dir.Fd()), below, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return true // it cannot be ruled out
	}
	f, start := os.NewFile(uintptr(fd), below), make([]byte, 4)
	defer f.Close()
	_, _ = f.Read(start) // a shorter file does not match
	return startsSQLiteLog(start)
}

// Check returns an error if the restore must not begin.
func (p *Plan) Check(to string) (warnings []string, err error) {
	refuse := func(why, hint string) error {
		return &redoubt.Error{Op: "restore to", Object: to, Err: redoubt.NewRemoteError(why+"; nothing was changed", redoubt.ErrState), Hint: hint}
	}
	affected := p.replaced
	if p.Delete {
		affected = slices.Concat(affected, p.newer)
	}
	if len(affected) > 0 && !p.AllowOpen {
		open, err := findOpenFiles()
		if err != nil {
			return nil, &redoubt.Error{Op: "restore to", Object: to, Err: err, Hint: "to restore without this check, add --allow-open"}
		}
		if users := open.describe(affected); users != "" {
			return nil, refuse(users, "stop these programs first, because they would keep using the old files, and their later writes would be lost; to restore anyway, add --allow-open")
		}
		if open.hidden > 0 && os.Geteuid() != 0 && p.shared {
			warnings = append(warnings, "only root can check whether other users' processes have these files open")
		}
	}
	if len(p.unknown) > 0 && p.Replace && !p.Delete {
		warnings = append(warnings, "these paths were not checked for open or newer files, because they are mount points or unreadable: "+someOf(p.unknown))
	}
	switch {
	case p.Delete && p.obstacle != "":
		return nil, refuse("--delete is not safe, because "+p.obstacle, p.remedy+"; or leave out --delete, and remove the newer files yourself")
	case !p.Delete && len(p.stale) > 0:
		hint := "move these files away first"
		if p.InPlace && p.Replace {
			hint += ", or add --delete to remove them"
		}
		return nil, refuse("SQLite would damage the restored database with the log of the current one: "+someOf(p.stale), hint)
	}
	return warnings, nil
}

// Incomplete returns an error if the extraction would leave files out because their names are taken.
func (p *Plan) Incomplete(to string) error {
	if len(p.blocked) == 0 {
		return nil
	}
	return &redoubt.Error{Op: "restore to", Object: to, Err: redoubt.NewRemoteError("these files would not be restored: "+someOf(p.blocked), redoubt.ErrExists),
		Hint: "the lines that begin with keep give the reasons"}
}

// Interrupted returns the warnings for an extraction that has failed.
func (p *Plan) Interrupted() (warnings []string) {
	if p.Delete {
		warnings = append(warnings, "no newer files were removed, because the restore is incomplete")
	}
	if len(p.stale) > 0 {
		warnings = append(warnings, "do not open the SQLite databases before you have completed the restore, because these logs would damage a restored one: "+someOf(p.stale))
	}
	return warnings
}

// Newer returns the paths that the recovery point lacks, without those inside such a directory.
func (p *Plan) Newer() (names []string) {
	for _, f := range p.newer {
		if len(names) == 0 || !strings.HasPrefix(f.name, names[len(names)-1]+"/") {
			names = append(names, f.name)
		}
	}
	return names
}

// Finish removes or names the newer files. It looks for open files again, because a program may have
// started during the restore.
func (p *Plan) Finish(to string) (warnings []string, err error) {
	if len(p.newer) > 0 && p.Replace && !p.Delete {
		text := "these files are not in the recovery point, and were kept: " + someOf(p.Newer())
		if p.InPlace {
			text += "; --dry-run lists them all, and --delete removes them"
		}
		warnings = append(warnings, text)
	}
	if len(p.replaced) == 0 && !p.Delete {
		return warnings, nil
	}
	open, _ := findOpenFiles() // Check has reported the error, unless open files are allowed
	if users := open.describe(p.newer); p.Delete && users != "" && !p.AllowOpen {
		err = redoubt.NewRemoteError(users, redoubt.ErrState)
	} else if p.Delete {
		err = p.removeNewer()
	}
	// A new file may have got the inode number of a replaced one.
	gone := slices.DeleteFunc(slices.Clone(p.replaced), func(f liveFile) bool { return !open.deleted[f.id] })
	if users := open.describe(gone); users != "" {
		warnings = append(warnings, "restart the programs that still use the replaced files, because their writes are being lost: "+users)
	}
	if err != nil {
		err = &redoubt.Error{Op: "remove the newer files of", Object: to, Err: err, Hint: "the other files were restored; fix the cause, and repeat the command"}
	}
	return warnings, err
}

// removeNewer removes only what Compare has seen, so a directory that has gained a file since then stays.
func (p *Plan) removeNewer() (first error) {
	for _, f := range slices.Backward(p.newer) {
		if err := filetree.Remove(p.Dir, f.below, f.id.inode); err != nil && !errors.Is(err, fs.ErrNotExist) {
			first = cmp.Or(first, fmt.Errorf("%q: %w", f.name, err))
		}
	}
	return cmp.Or(first, unix.Syncfs(int(p.Dir.Fd())))
}
