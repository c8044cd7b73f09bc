package filerestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// fileID identifies a file whatever its path is, which differs in a container.
type fileID struct{ device, inode uint64 }

// openFiles says who uses which file.
type openFiles struct {
	users   map[fileID][]string // such as "mariadbd (process 812)"
	deleted map[fileID]bool
	hidden  int // processes that this user may not inspect
}

// findOpenFiles lists the files that other processes have open, have mapped or are executing, and
// those behind loop devices. It cannot see other computers, or beyond its own PID namespace.
// After an error, the list is empty.
func findOpenFiles() (*openFiles, error) {
	o := &openFiles{users: map[fileID][]string{}, deleted: map[fileID]bool{}}
	processes, err := os.ReadDir("/proc")
	if err != nil {
		return o, fmt.Errorf("look for open files: %w", err)
	}
	for _, p := range processes {
		if pid, err := strconv.Atoi(p.Name()); err == nil && pid != os.Getpid() {
			o.addProcess(p.Name())
		}
	}
	loops, _ := filepath.Glob("/sys/block/loop*/loop/backing_file") // the pattern is valid
	for _, attribute := range loops {
		if name, err := os.ReadFile(attribute); err == nil {
			_ = o.addPath(strings.TrimSuffix(string(name), "\n"), "/dev/"+strings.Split(attribute, "/")[3]) // it may be in another mount namespace
		}
	}
	return o, nil
}

// addProcess ignores most errors, because a process may exit or close a file at any time.
func (o *openFiles) addProcess(pid string) {
	dir := "/proc/" + pid
	name, _ := os.ReadFile(dir + "/comm")
	user := fmt.Sprintf("%s (process %s)", strings.TrimSpace(string(name)), pid)
	if err := o.addPath(dir+"/exe", user); errors.Is(err, fs.ErrPermission) {
		o.hidden++
		return
	}
	descriptors, _ := os.ReadDir(dir + "/fd")
	for _, fd := range descriptors {
		_ = o.addPath(dir+"/fd/"+fd.Name(), user)
	}
	maps, _ := os.ReadFile(dir + "/maps")
	previous := fileID{}
	for line := range strings.Lines(string(maps)) {
		var start, end, offset, inode uint64
		var major, minor uint32
		var rights string
		if !strings.Contains(line, "/") {
			continue
		}
		_, _ = fmt.Sscanf(line, "%x-%x %s %x %x:%x %d", &start, &end, &rights, &offset, &major, &minor, &inode)
		id := fileID{unix.Mkdev(major, minor), inode}
		// On Btrfs, stat reports another device than this list does. Only root may follow map_files.
		if id != previous && o.addPath(fmt.Sprintf("%s/map_files/%x-%x", dir, start, end), user) != nil {
			o.add(id, user, strings.HasSuffix(line, " (deleted)\n"))
		}
		previous = id
	}
}

// addPath uses cached attributes, so that it does not wait for a file server that is down.
func (o *openFiles) addPath(name, user string) error {
	var is unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, name, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_INO|unix.STATX_NLINK, &is)
	if kind := is.Mode & unix.S_IFMT; err == nil && (kind == unix.S_IFREG || kind == unix.S_IFIFO) {
		o.add(fileID{unix.Mkdev(is.Dev_major, is.Dev_minor), is.Ino}, user, is.Nlink == 0)
	}
	return err
}

func (o *openFiles) add(id fileID, user string, deleted bool) {
	if o.deleted[id] = deleted; !slices.Contains(o.users[id], user) {
		o.users[id] = append(o.users[id], user)
	}
}

// describe names each user of some files, with the first of these files. It returns "" if there is none.
func (o *openFiles) describe(files []liveFile) string {
	var users []string
	held := map[string][]string{}
	for _, f := range files {
		for _, user := range o.users[f.id] {
			if held[user] = append(held[user], f.name); len(held[user]) == 1 {
				users = append(users, user)
			}
		}
	}
	const most = 10
	var parts []string
	for _, user := range users[:min(len(users), most)] {
		text := fmt.Sprintf("%s is using %q", user, held[user][0])
		if more := len(held[user]) - 1; more > 0 {
			text += fmt.Sprintf(" and %d more", more)
		}
		parts = append(parts, text)
	}
	if len(users) > most {
		parts = append(parts, fmt.Sprintf("%d more processes are using files", len(users)-most))
	}
	return strings.Join(parts, "; ")
}
