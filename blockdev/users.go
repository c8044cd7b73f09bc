package blockdev

import (
	"cmp"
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

	BlockDevices []string // the kernel's devices, and the loop devices over nbdfuse
	Unflushable  []string // describes the clients that lead to none of BlockDevices
}

// Users says who uses an export now.
func (s *Server) Users(export string) Users {
	s.mu.Lock()
	e := s.exports[export]
	s.mu.Unlock()
	return s.usersOf(e)
}

func (s *Server) usersOf(e Export) (u Users) {
	// A client that has hung up is no user, although its connection may not have been cleaned up yet.
	connected, gone := map[guest]bool{}, map[guest]bool{}
	s.mu.Lock()
	for c := range s.conns {
		switch {
		case !c.joined || c.export.Name != e.Name:
		case hungUp(c.raw):
			gone[c.who] = true
		default:
			connected[c.who] = true
			if c.who.PID == 0 {
				u.Unknown++
			}
		}
	}
	s.mu.Unlock()
	kernel := kernelDevicesOf(e)
	u.Programs, u.Devices, u.BlockDevices = slices.Clone(kernel), slices.Clone(kernel), slices.Clone(kernel)
	for _, who := range s.guests.inside(e.Name) {
		if gone[who] && !connected[who] {
			continue
		}
		args := who.commandLine()
		files := who.fuseFiles(args)
		loops := loopsOver(files)
		u.Programs, u.Devices, u.BlockDevices = append(u.Programs, who.String()), append(u.Devices, files...), append(u.BlockDevices, loops...)
		if attaches := len(kernel) > 0 && filepath.Base(args[0]) == "redoubt"; len(loops) == 0 && !attaches {
			u.Unflushable = append(u.Unflushable, who.String())
		}
	}
	if u.Unknown > 0 || len(connected) > 0 && len(u.Programs) == 0 {
		u.Unflushable = append(u.Unflushable, "an unidentified NBD client of disk "+e.Name)
	}
	for _, node := range u.BlockDevices {
		for _, d := range sysfs.Match(filepath.Base(node)) {
			for _, part := range append(d.Above(), d) {
				for _, m := range sysfs.MountsOf(part) {
					u.Mounts = append(u.Mounts, m.Point)
				}
			}
		}
	}
	slices.Sort(u.Programs)
	u.Mounts = slices.Compact(slices.Sorted(slices.Values(u.Mounts)))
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

// commandLine returns the process's arguments. There is at least one, which may be empty.
func (who guest) commandLine() []string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", who.PID))
	return strings.Split(string(b), "\x00")
}

// fuseFiles returns where the process may show its disk as a file, if it is nbdfuse. That program
// takes the file, or a directory in which it calls the file "nbd".
func (who guest) fuseFiles(args []string) (out []string) {
	if filepath.Base(args[0]) != "nbdfuse" {
		return nil
	}
	for _, a := range args[1:] {
		if a == "" || a[0] == '-' || strings.Contains(a, "://") || !utf8.ValidString(a) {
			continue
		}
		if !filepath.IsAbs(a) {
			link := fmt.Sprintf("/proc/%d/cwd", who.PID)
			dir, _ := os.Readlink(link) // The daemon's sandbox may forbid this, but not the command that restores files.
			a = filepath.Join(cmp.Or(dir, link), a)
		}
		// The directory that nbdfuse has mounted is not examined, because nbdfuse may be waiting for this process.
		dir, name := filepath.Split(filepath.Clean(a))
		if above, err := filepath.EvalSymlinks(filepath.Dir(filepath.Clean(dir))); err == nil {
			a = filepath.Join(above, filepath.Base(dir), name)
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

// loopsOver returns the loop devices over the given files.
func loopsOver(files []string) (out []string) {
	for _, l := range sysfs.AttachedLoops() {
		if slices.Contains(files, l.File) {
			out = append(out, l.Node)
		}
	}
	return out
}
