package snapshot

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// giveWay returns an error if another program has a job on the domain, or is about to begin one.
func (m *Machine) giveWay(ctx context.Context, d *domain) error {
	if m.backups.running(d.name) {
		return busy("virtnbdbackup is running")
	}
	if d.activity == libvirt.BackingUp {
		return busy("another program is backing it up")
	}
	return m.o.Libvirt.Session(ctx, "take a snapshot of VM", m.o.UUID, func(s *libvirt.Session) error {
		jobs, err := queryJobs(s)
		if len(jobs) > 0 {
			return busy("another program has a block job on it")
		}
		return err
	})
}

// backupWatch finds virtnbdbackup among the host's processes. Other programs wait in libvirt until a
// cut has ended, but this one exits if it finds a backup job. A cut must end while it starts up.
type backupWatch struct {
	// others holds the time at which each other process was first seen, by its ID.
	others map[string]time.Time
	swept  time.Time
}

// running reports whether virtnbdbackup is running for the domain with this name.
func (w *backupWatch) running(name string) bool {
	proc, err := os.Open("/proc")
	if err != nil {
		return false
	}
	defer proc.Close()
	pids, _ := proc.Readdirnames(0) // a partial list will do
	// Older processes seldom turn into another program, so they are read only once a second.
	now, others := time.Now(), make(map[string]time.Time, len(pids))
	sweep := now.Sub(w.swept) > time.Second
	for _, pid := range pids {
		seen, ok := w.others[pid]
		if !ok {
			seen = now
		}
		if others[pid] = seen; pid[0] > '9' || !sweep && now.Sub(seen) > time.Second {
			continue
		}
		if backsUp(pid, name) {
			return true
		}
	}
	if w.others = others; sweep {
		w.swept = now
	}
	return false
}

func backsUp(pid, name string) bool {
	// Unlike the command line, the name of a process can be read while the process hangs.
	if comm, _ := os.ReadFile(filepath.Join("/proc", pid, "comm")); string(comm) != "virtnbdbackup\n" {
		return false
	}
	line, _ := os.ReadFile(filepath.Join("/proc", pid, "cmdline")) // empty if it has exited
	return slices.ContainsFunc(strings.Split(string(line), "\x00"), func(arg string) bool {
		return arg == name || arg == "-d"+name || arg == "--domain="+name
	})
}
