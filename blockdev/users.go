package blockdev

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// Users is what uses an export on this host, as far as it can be seen from here.
type Users struct {
	Programs []string // such as "nbdfuse (process 812)" or "/dev/nbd0"
	Unknown  int      // connections over TCP or from a container: nobody here can tell such a program when it comes back
	Mounts   []string // of file systems on the disk, also through the kernel's client or nbdfuse and a loop device
	Devices  []string // the kernel's devices, and the paths at which nbdfuse may show the disk
}

// Users says who uses an export now.
func (s *Server) Users(export string) Users {
	s.mu.Lock()
	e := s.exports[export]
	s.mu.Unlock()
	return s.usersOf(e)
}

func (s *Server) usersOf(e Export) (u Users) {
	s.mu.Lock()
	for c := range s.conns {
		if c.joined && c.export.Name == e.Name && c.who.PID == 0 {
			u.Unknown++
		}
	}
	s.mu.Unlock()
	devices := kernelDevicesOf(e)
	u.Programs = append(u.Programs, devices...)
	u.Devices = slices.Clone(devices)
	for _, who := range s.guests.inside(e.Name) {
		u.Programs = append(u.Programs, who.String())
		devices = append(devices, loopsOver(who.arguments())...)
		u.Devices = append(u.Devices, who.fuseFiles()...)
	}
	slices.Sort(u.Programs)
	u.Mounts = sysfs.MountPoints(devices...)
	return u
}

// inside returns who is connected to an export.
func (g *guests) inside(export string) (out []guest) {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for who, v := range g.seen {
		if who.Export == export && v.open > 0 && who.alive() {
			out = append(out, who)
		}
	}
	return out
}

// arguments are those of the process's command line that are absolute paths.
func (who guest) arguments() (out []string) {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", who.PID))
	for a := range bytes.SplitSeq(b, []byte{0}) {
		if filepath.IsAbs(string(a)) {
			out = append(out, filepath.Clean(string(a)))
		}
	}
	return out
}

// fuseFiles returns where the process may show its disk as a file, if it is nbdfuse. That program
// takes the file, or a directory in which it calls the file "nbd".
func (who guest) fuseFiles() (out []string) {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", who.PID))
	args := strings.Split(string(b), "\x00")
	if filepath.Base(args[0]) != "nbdfuse" {
		return nil
	}
	for _, a := range args[1:] {
		if a == "" || a[0] == '-' || strings.Contains(a, "://") || !utf8.ValidString(a) {
			continue
		}
		if !filepath.IsAbs(a) {
			a = fmt.Sprintf("/proc/%d/cwd/%s", who.PID, a)
		}
		out = append(out, a, a+"/nbd")
	}
	return out
}

// kernelDevicesOf returns the devices that the kernel's client has attached to e.
func kernelDevicesOf(e Export) (out []string) {
	for _, device := range sysfs.Match("nbd*") {
		if device.Attribute("backend") == e.describe()+"/"+e.Name {
			out = append(out, device.Node())
		}
	}
	return out
}

// loopsOver returns the loop devices over files at or below paths: nbdfuse shows a
// disk as a file.
func loopsOver(paths []string) (out []string) {
	for _, l := range sysfs.AttachedLoops() {
		if slices.ContainsFunc(paths, func(p string) bool { return l.File == p || strings.HasPrefix(l.File, p+"/") }) {
			out = append(out, l.Node)
		}
	}
	return out
}
