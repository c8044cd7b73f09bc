package blockdev

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// guests remembers which processes of this host have used the exports of a unix
// socket without saying goodbye, and in which era. Programs such as QEMU connect
// again by themselves, for as long as they run, and go on with what they remember
// of the disk: one that has lost its connection to another era is refused. The list
// is kept in a file beside the socket, for the next life of the daemon. It is worth
// nothing after a restart of the host, so it is not synced.
type guests struct {
	path string
	log  *slog.Logger

	upgraded bool // the file had clients of a version that allowed several writers

	mu   sync.Mutex
	seen map[guest]*visit
}

// guest is a process and what it uses. Processes that this one may not look at
// have started at 0.
type guest struct {
	PID     int32  `json:"pid"`
	Started uint64 `json:"started,omitempty"` // clock ticks since the host's start
	Export  string `json:"export"`
}

type visit struct {
	Era  string `json:"era"`
	open int    // connections
}

type guestFile struct {
	Boot   string       `json:"boot"`
	Guests []guestEntry `json:"guests"`

	OneWriter bool `json:"one_writer"` // true since a disk has one writer
}

type guestEntry struct {
	guest
	visit
}

// openGuests returns nil, which remembers nobody, without a path.
func openGuests(path string, log *slog.Logger) *guests {
	if path == "" {
		return nil
	}
	g := &guests{path: path, log: log, seen: map[guest]*visit{}}
	b, err := os.ReadFile(path)
	var f guestFile
	if err == nil {
		err = json.Unmarshal(b, &f)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the list of NBD clients that were connected before the restart", "file", path, "err", err)
	}
	if f.Boot == sysfs.BootID() {
		g.upgraded = !f.OneWriter && len(f.Guests) > 0
		for _, e := range f.Guests {
			g.seen[e.guest] = &visit{Era: e.Era}
		}
	}
	return g
}

// enter notes that a process uses an export in an era. It fails if the process
// knows another one, unless it has named one: then it knows better.
func (g *guests) enter(who guest, era string, named bool) error {
	if g == nil || who.PID == 0 || era == "" {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	v := g.seen[who]
	if v != nil && v.Era != era {
		if !named && who.alive() {
			return eraOver(who.Export, fmt.Sprintf("%s may have cached disk contents from before a failover or failback (it connected in export generation %s)", who, v.Era),
				"stop or unmount everything that uses the disk, and restart that program; a program that caches nothing can connect to "+who.Export+eraSign)
		}
		v = nil
	}
	if v == nil {
		v = &visit{Era: era}
		g.seen[who] = v
		g.save()
	}
	v.open++
	return nil
}

// isNew reports whether a process is known to have no memory of the export from another era than this one.
func (g *guests) isNew(who guest, era string) bool {
	if g == nil || who.PID == 0 {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	v := g.seen[who]
	return v == nil || v.Era == era
}

// leave notes the end of a connection. A process that has said goodbye on its last
// one keeps nothing of the disk.
func (g *guests) leave(who guest, era string, goodbye bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	v := g.seen[who]
	if v == nil || v.Era != era {
		return
	}
	if v.open--; v.open <= 0 && goodbye {
		delete(g.seen, who)
		g.save()
	}
}

// save forgets the dead, and writes down the others. The caller holds g.mu.
func (g *guests) save() {
	f := guestFile{Boot: sysfs.BootID(), OneWriter: true}
	for who, v := range g.seen {
		if v.open <= 0 && !who.alive() {
			delete(g.seen, who)
			continue
		}
		f.Guests = append(f.Guests, guestEntry{who, *v})
	}
	b, err := json.Marshal(f)
	if err == nil {
		err = os.WriteFile(g.path+".new", b, 0o600)
	}
	if err == nil {
		err = os.Rename(g.path+".new", g.path)
	}
	if err != nil {
		g.log.Warn("cannot save the list of connected NBD clients; they will not be recognised after a restart", "file", g.path, "err", err)
	}
}

// String names the process.
func (who guest) String() string {
	if name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", who.PID)); err == nil {
		return fmt.Sprintf("%s (process %d)", bytes.TrimSpace(name), who.PID)
	}
	return fmt.Sprintf("process %d", who.PID)
}

func (who guest) alive() bool {
	return !errors.Is(unix.Kill(int(who.PID), 0), unix.ESRCH) && started(who.PID) == who.Started
}

// started returns when a process was started, which tells it from an earlier one
// with its number; 0 if that is hidden from this one.
func started(pid int32) uint64 { return statOf(pid).started }

// guestOf returns the process at the other end of a unix socket. Its number is 0 if
// it is not known: behind TCP, or in a container that this process does not see.
func guestOf(nc net.Conn, export string) guest {
	who := guest{Export: export}
	sock, ok := nc.(*net.UnixConn)
	if !ok {
		return who
	}
	raw, err := syscall.Conn(sock).SyscallConn()
	if err != nil {
		return who
	}
	_ = raw.Control(func(fd uintptr) {
		if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			who.PID = cred.Pid
		}
	})
	who.Started = started(who.PID)
	return who
}
