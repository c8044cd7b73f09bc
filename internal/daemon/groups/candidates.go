package groups

import (
	"bytes"
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// A Candidate is an image or a block device that this host offers to the secondary site.
type Candidate struct {
	Path    string
	Size    uint64
	Problem string // why the site may not protect it; empty if it may try
	spare   bool   // it is offered only as long as it is blank
}

// Recheck returns the candidate's present problem. The list of spare disks may be a minute old.
func (c Candidate) Recheck() string {
	if c.spare && c.Problem == "" {
		return spareCandidate(c.Path, c.Size).Problem
	}
	return c.Problem
}

// Candidates returns the disks that are in no group and match source.remote_disks, and the whole
// disks without partitions, sorted by path. The site can read and overwrite whatever it protects,
// so it chooses from this list and never names a path of its own.
//
// Nothing is locked or opened exclusively, because that could make another program fail. Whether a
// candidate is in use is finally decided when its group opens it.
func (r *Registry) Candidates() (out []Candidate) {
	r.mu.Lock()
	seen := r.claims("")
	r.mu.Unlock()
	add := func(path string, examine func() Candidate) {
		if id := behind(path); seen[id] == "" && utf8.ValidString(path) {
			seen[id] = path
			out = append(out, examine())
		}
	}
	for _, pattern := range r.cfg.RemoteDisks() {
		dir, name := filepath.Split(pattern)
		entries, _ := os.ReadDir(dir) // A missing directory offers nothing.
		for _, e := range entries {
			if ok, _ := filepath.Match(name, e.Name()); ok && !e.IsDir() {
				path := filepath.Join(dir, e.Name())
				add(path, func() Candidate { return listedCandidate(path) })
			}
		}
	}
	for _, c := range r.spares.get(findSpares) {
		add(c.Path, func() Candidate { return c })
	}
	slices.SortFunc(out, func(a, b Candidate) int { return cmp.Compare(a.Path, b.Path) })
	return out
}

// listedCandidate examines a path that source.remote_disks matches.
func listedCandidate(path string) Candidate {
	c := Candidate{Path: path}
	if c.Problem = whyReplaceable(filepath.Dir(path)); c.Problem != "" {
		return c
	}
	if st, err := os.Stat(path); err == nil && st.Mode().Type() == fs.ModeDevice { // LVM and udev name devices with links.
		d := sysfs.Find(st.Sys().(*syscall.Stat_t).Rdev)
		if c.Size = deviceSize(d); isBusy(d) {
			c.Problem = "the device is in use"
		}
		return c
	}
	switch st, err := os.Lstat(path); {
	case err != nil:
		c.Problem = errtext.Describe(err)
	case !st.Mode().IsRegular():
		c.Problem = "it is a symbolic link or a special file"
	case st.Sys().(*syscall.Stat_t).Nlink > 1:
		c.Problem = "the file has another hard link"
	default:
		c.Size = uint64(st.Size())
	}
	return c
}

// whyReplaceable returns "" if only root and the daemon's user can change the entries of dir.
// Anyone else could replace an image with a link to another file before the daemon opens it.
func whyReplaceable(dir string) string {
	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return errtext.Describe(err)
	}
	for _, start := range []string{dir, resolved} {
		for p := start; p != "/"; p = filepath.Dir(p) {
			st, err := os.Lstat(p)
			if err != nil {
				return errtext.Describe(err)
			}
			owner := int(st.Sys().(*syscall.Stat_t).Uid)
			sticky := p != start && st.Mode()&fs.ModeSticky != 0
			writable := st.IsDir() && st.Mode()&0o022 != 0 && !sticky
			if writable || owner != 0 && owner != os.Geteuid() {
				return "users other than root can change the directory " + p
			}
		}
	}
	return ""
}

const (
	spareScanEvery = time.Minute
	spareScanWait  = 2 * time.Second
)

// spareScan limits how often the spare disks are read. A disk that does not respond blocks only
// the one scan, and callers get the previous result.
type spareScan struct {
	mu      sync.Mutex
	running bool
	started time.Time
	done    chan struct{}
	found   []Candidate
}

func (s *spareScan) get(scan func() []Candidate) []Candidate {
	s.mu.Lock()
	if !s.running && time.Since(s.started) >= spareScanEvery {
		s.running, s.started, s.done = true, time.Now(), make(chan struct{})
		go func() {
			found := scan()
			s.mu.Lock()
			defer s.mu.Unlock()
			s.running, s.found = false, found
			close(s.done)
		}()
	}
	done, deadline := s.done, s.started.Add(spareScanWait)
	s.mu.Unlock()
	select {
	case <-done:
	case <-time.After(time.Until(deadline)):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.found
}

func findSpares() (out []Candidate) {
	for _, d := range sysfs.Match("*") {
		if isSpareDisk(d) {
			out = append(out, spareCandidate(stablePath(d), deviceSize(d)))
		}
	}
	return out
}

// isSpareDisk reports whether d is a fixed, writable disk without partitions that this host does not use.
func isSpareDisk(d sysfs.Device) bool {
	if _, err := os.Stat(string(d) + "/device"); err != nil { // It is a loop device, a mapping or the like.
		return false
	}
	special := slices.ContainsFunc([]string{"hidden", "removable", "ro"}, func(name string) bool { return d.Attribute(name) == "1" })
	return !special && deviceSize(d) > 0 && len(d.Above()) == 0 && !isBusy(d)
}

// isBusy reports whether d is mounted, or is part of another device.
func isBusy(d sysfs.Device) bool {
	mapped := slices.ContainsFunc(d.Above(), func(upper sysfs.Device) bool { return upper.Whole() != d })
	return mapped || d.MountedPart() != "" || len(sysfs.MountsOf(d)) > 0
}

func deviceSize(d sysfs.Device) uint64 {
	sectors, _ := strconv.ParseUint(d.Attribute("size"), 10, 64)
	return sectors * 512
}

// stablePath prefers a name that still means the same disk after a reboot.
func stablePath(d sysfs.Device) string {
	links, _ := filepath.Glob("/dev/disk/by-[ip][da]*/*") // by-id, then by-path
	for _, link := range links {
		if node, _ := filepath.EvalSymlinks(link); node == d.Node() {
			return link
		}
	}
	return d.Node()
}

// signatureArea is how far from either end of a disk its file system, RAID or LVM header can be.
const signatureArea = 1 << 20

// spareCandidate accepts only a blank disk. One with data may belong to a stopped VM, to another
// host on the same SAN, or to a program that the daemon's sandbox hides.
func spareCandidate(path string, size uint64) Candidate {
	c := Candidate{Path: path, Size: size, spare: true}
	f, err := os.Open(path)
	if err != nil {
		c.Problem = errtext.Describe(err)
		return c
	}
	defer f.Close()
	area := make([]byte, min(size, signatureArea))
	for _, at := range []int64{0, int64(size) - int64(len(area))} {
		if _, err := f.ReadAt(area, at); err != nil {
			c.Problem = errtext.Describe(err)
		} else if bytes.Count(area, []byte{0}) != len(area) {
			c.Problem = "the disk holds data, and source.remote_disks does not list it"
		}
	}
	return c
}
