package readdress

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// networkFiles lists where each network manager keeps its configuration.
var networkFiles = []struct {
	patterns string
	parse    func(text string) parsed
}{
	{"/etc/network/interfaces", parseInterfaces},
	{"/etc/NetworkManager/system-connections/*", parseKeyfile},
	{`/etc/sysconfig/network-scripts/ifcfg-* /etc/sysconfig/network-scripts/route*-* /etc/sysconfig/network-scripts/rule*-*
		/etc/sysconfig/network`, parseIfcfg},
	{`/etc/systemd/network/*.network /etc/systemd/network/*.netdev /etc/systemd/network/*.d/*.conf
		/etc/systemd/resolved.conf /etc/systemd/resolved.conf.d/*.conf`, parseNetworkd},
	{"/etc/netplan/*.yaml", parseNetplan},
	{"/etc/resolv.conf /etc/resolvconf/resolv.conf.d/head /etc/resolvconf/resolv.conf.d/base /etc/resolvconf/resolv.conf.d/tail", parseResolvConf},
}

var (
	// backupName matches the files that editors and package managers leave behind.
	backupName = regexp.MustCompile(`/\.[^/]*$|(~|\.(bak|old|orig|rej|swp|rpm(new|save|orig)|dpkg-\w+|ucf-\w+))$`)
	// runPartsName matches the files that ifupdown's source-directory includes.
	runPartsName = regexp.MustCompile(`/[\w-]+$`)
)

// Machine is a Linux system, as its files show it. The zero value is the one that the process runs on.
type Machine struct {
	Root string // the directory that has etc, run and sys
}

func (m Machine) path(name string) string { return filepath.Join(cmp.Or(m.Root, "/"), name) }

// text returns "" if the file cannot be read.
func (m Machine) text(name string) string {
	text, _ := os.ReadFile(m.path(name))
	return string(text)
}

// glob returns the machine's own names of the files that match absolute patterns.
func (m Machine) glob(patterns string) (names []string) {
	for pattern := range strings.FieldsSeq(patterns) {
		matches, _ := fs.Glob(os.DirFS(m.path("/")), path.Clean(pattern)[1:]) // a bad pattern matches nothing
		for _, match := range matches {
			names = append(names, "/"+match)
		}
	}
	return names
}

// networkFile is a file that a network manager reads.
type networkFile struct {
	name  string // on the machine
	path  string // for this process, without symbolic links
	text  string
	parse func(text string) parsed
	parsed
}

// readNetworkFiles returns each network file once, except for a generated one. After an error it continues
// with the other files.
func (m Machine) readNetworkFiles() (files []networkFile, err error) {
	seen := map[string]bool{}
	var read func(name string, parse func(string) parsed)
	read = func(name string, parse func(string) parsed) {
		resolved, _ := filepath.EvalSymlinks(m.path(name)) // a dangling link configures nothing
		st, statErr := os.Stat(resolved)
		if statErr != nil || !st.Mode().IsRegular() || seen[resolved] {
			return
		}
		seen[resolved] = true
		text, readErr := os.ReadFile(resolved)
		err = errors.Join(err, readErr)
		f := networkFile{name, resolved, string(text), parse, parse(string(text))}
		files = append(files, f)
		for _, pattern := range f.includes {
			isDirectory := strings.HasSuffix(pattern, "/")
			if isDirectory {
				pattern += "*"
			}
			if !path.IsAbs(pattern) {
				pattern = path.Join(path.Dir(name), pattern)
			}
			for _, included := range m.glob(pattern) {
				if !isDirectory || runPartsName.MatchString(included) {
					read(included, parse)
				}
			}
		}
	}
	for _, manager := range networkFiles {
		for _, name := range m.glob(manager.patterns) {
			if !backupName.MatchString(name) {
				read(name, manager.parse)
			}
		}
	}
	if i := slices.IndexFunc(files, func(f networkFile) bool { return f.name == resolvConf }); i >= 0 && m.isGenerated(files[i], files) {
		files = slices.Delete(files, i, i+1)
	}
	return files, err
}
