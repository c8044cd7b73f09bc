package readdress

import (
	"bytes"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// The search of /etc reads only the start of a larger file, and ends after maxSearched bytes or maxEntries names.
const (
	maxSearchedFile = 1 << 20
	maxSearched     = 64 << 20
	maxEntries      = 50_000
)

// otherFile is a file in /etc that is not a network file, or a directory on another file system.
type otherFile struct {
	name    string
	isDir   bool
	size    int64
	changed int64 // the inode's time of change, in nanoseconds
}

// otherFiles lists the files in /etc apart from the network files. It stays on one file system, because
// another may be remote and hang.
func (m Machine) otherFiles(network []networkFile) (files []otherFile, complete bool) {
	var etc syscall.Stat_t
	if syscall.Stat(m.path("/etc"), &etc) != nil {
		return nil, true
	}
	// The daemon is passive in a copy, and resolv.conf is either a network file or generated.
	skip := map[string]bool{m.path("/etc/redoubt/redoubtd.yaml"): true, m.path(resolvConf): true}
	for _, f := range network {
		skip[f.path] = true
	}
	entries := 0
	_ = filepath.WalkDir(m.path("/etc"), func(path string, d fs.DirEntry, err error) error { // it returns no error
		if entries++; entries > maxEntries {
			return fs.SkipAll
		}
		if err != nil || skip[path] || !d.IsDir() && !d.Type().IsRegular() {
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return nil
		}
		st, name := info.Sys().(*syscall.Stat_t), filepath.Join("/", strings.TrimPrefix(path, m.path("/")))
		switch isBackup := backupName.MatchString(name); {
		case d.IsDir() && isBackup:
			return fs.SkipDir
		case d.IsDir() && st.Dev != etc.Dev:
			files = append(files, otherFile{name: name, isDir: true})
			return fs.SkipDir
		case !d.IsDir() && !isBackup:
			files = append(files, otherFile{name: name, size: st.Size, changed: st.Ctim.Nano()})
		}
		return nil
	})
	return files, entries <= maxEntries
}

// search calls visit with the addresses in each text file, and with whether that is all of them. It
// reports whether it has reached the last file.
func (m Machine) search(files []otherFile, visit func(name string, found []netip.Prefix, whole bool)) (complete bool) {
	searched := 0
	for _, f := range files {
		if searched > maxSearched {
			return false
		}
		var text []byte
		if !f.isDir {
			text = readStart(m.path(f.name))
			searched += len(text)
		}
		if bytes.IndexByte(text, 0) >= 0 {
			continue
		}
		whole := !f.isDir && f.size <= maxSearchedFile
		if !whole { // The last line may end within an address.
			text = text[:bytes.LastIndexByte(text, '\n')+1]
		}
		visit(f.name, mentioned(string(text)), whole)
	}
	return true
}

// readStart returns up to maxSearchedFile bytes, or as many as can be read.
func readStart(path string) []byte {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, maxSearchedFile))
	return text
}
