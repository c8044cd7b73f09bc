package snapshot

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// resizeQuiet is how long a cut waits for further resizes after it has noticed one.
const resizeQuiet = 2 * time.Second

// giveWay returns an error if another program has a job on the domain, or is about to begin one.
func (m *Machine) giveWay(ctx context.Context, d *domain) error {
	if m.backups.running(d.name) {
		return busyWithJob("virtnbdbackup is running")
	}
	if err := m.awaitResized(ctx, d); err != nil {
		return err
	}
	return m.o.Libvirt.Session(ctx, "take a snapshot of VM", m.o.UUID, func(s *libvirt.Session) error {
		if err := m.checkNoBackup(s); err != nil {
			return err
		}
		jobs, err := queryJobs(s)
		if len(jobs) > 0 {
			return busyWithJob("another program has a block job on it")
		}
		return err
	})
}

// checkNoBackup returns an error while another program has a backup job, or may be waiting for its result.
func (m *Machine) checkNoBackup(s *libvirt.Session) error {
	activity, err := s.Activity()
	if err != nil || activity == libvirt.BackingUp {
		return cmp.Or(err, busyWithJob("another program is backing it up"))
	}
	if awaited, err := m.results.awaited(s); err != nil || awaited {
		return cmp.Or(err, errUnreadResult)
	}
	return nil
}

// awaitResized waits if a disk was resized since the last call, and fails if one is resized meanwhile.
// A resize as a job begins makes the job fail, and a second one can then crash libvirt before 10.8.
func (m *Machine) awaitResized(ctx context.Context, d *domain) error {
	if !m.noteSizes(d) {
		return nil
	}
	if err := uptime.Sleep(ctx, resizeQuiet); err != nil {
		return err
	}
	now, err := m.inspect(ctx, slices.Collect(maps.Keys(d.disks)))
	if err == nil && (now.run != d.run || !maps.Equal(now.sizes(), m.sizes)) {
		return errDisksChanged
	}
	return err
}

// noteSizes reports whether a disk was resized since the last call.
func (m *Machine) noteSizes(d *domain) (resized bool) {
	before := m.sizes
	m.sizes = d.sizes()
	for name, size := range m.sizes {
		resized = resized || before[name] != 0 && before[name] != size
	}
	return resized
}

// sizes returns the sizes of the disks, by the names of their top nodes.
func (d *domain) sizes() map[string]uint64 {
	sizes := map[string]uint64{}
	for _, k := range d.disks {
		if top := d.nodes.top(k); top != nil {
			sizes[top.Name] = top.Image.Size
		}
	}
	return sizes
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
