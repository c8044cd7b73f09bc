package track

import (
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// These begin the names of what is pinned.
const (
	dirPrefix  = "track-"
	diskPrefix = "disk-"
	linkPrefix = "link-"
)

const restartHint = `run "systemctl restart redoubtd"`

// Open continues the tracking that is pinned in pinDir, a BPF file system, or starts it. It tests
// that a write is recorded.
func Open(pinDir string) (*Tracker, error) {
	t, err := OpenUntested(pinDir)
	if err != nil {
		return nil, err
	}
	if err := selfTest(t.queues); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// OpenUntested is Open for the start and the end of a boot, when there may be no loop devices.
func OpenUntested(pinDir string) (*Tracker, error) {
	dir := filepath.Join(pinDir, dirPrefix+version)
	t, err := openPinned(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if err := install(pinDir, dir); err != nil {
			return nil, err
		}
		t, err = openPinned(dir)
	}
	if err != nil {
		return nil, &redoubt.Error{Op: "continue tracking writes in", Object: dir, Err: err,
			Hint: "remove that directory and restart redoubtd, which then compares the disks"}
	}
	return t, nil
}

// Probe tests that writes can be tracked on this kernel. It leaves nothing behind.
func Probe() error {
	a, err := attach()
	if err != nil {
		return err
	}
	defer a.Close()
	return selfTest(a.Maps[queuesMap])
}

// Remove ends the tracking that is pinned in pinDir, if there is any.
func Remove(pinDir string) error {
	list, err := os.ReadDir(pinDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range list {
		if strings.HasPrefix(entry.Name(), dirPrefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(pinDir, entry.Name())))
		}
	}
	if err != nil {
		return &redoubt.Error{Op: "stop tracking writes in", Object: pinDir, Err: err, Hint: "run the command as root"}
	}
	return nil
}

// install replaces all that is pinned in pinDir with new programs in dir.
func install(pinDir, dir string) error {
	failed := func(err error) error {
		return &redoubt.Error{Op: "pin the tracking programs in", Object: pinDir, Err: err, Hint: `run "redoubt server protect" again`}
	}
	var stat unix.Statfs_t
	if err := unix.Statfs(pinDir, &stat); err != nil {
		return failed(err)
	} else if uint32(stat.Type) != unix.BPF_FS_MAGIC {
		return failed(errors.New("no BPF file system is mounted there"))
	}
	if err := Remove(pinDir); err != nil {
		return err
	}
	a, err := attach()
	if err != nil {
		return err
	}
	defer a.Close()
	err = os.Mkdir(dir, 0o700)
	for name, m := range a.Maps {
		err = errors.Join(err, m.Pin(filepath.Join(dir, name)))
	}
	for name, l := range a.links {
		err = errors.Join(err, a.Programs[name].Pin(filepath.Join(dir, name)), l.Pin(filepath.Join(dir, linkPrefix+name)))
	}
	if err != nil {
		return failed(errors.Join(err, Remove(pinDir)))
	}
	return nil
}

// openPinned returns fs.ErrNotExist if a part is missing.
func openPinned(dir string) (_ *Tracker, err error) {
	list, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	t := &Tracker{dir: dir, now: sinceBoot, disks: map[string]*disk{}}
	defer func() {
		if err != nil {
			t.Close()
		}
	}()
	load := func(name string) (*ebpf.Map, error) { return ebpf.LoadPinnedMap(filepath.Join(dir, name), nil) }
	if t.state, err = share(load(stateMap)); err != nil {
		return nil, err
	}
	if t.queues, err = load(queuesMap); err != nil {
		return nil, err
	}
	if t.untracked, err = load(untrackedMap); err != nil {
		return nil, err
	}
	for name := range programNames {
		if _, err := os.Stat(filepath.Join(dir, linkPrefix+name)); err != nil {
			return nil, err
		}
		p, err := ebpf.LoadPinnedProgram(filepath.Join(dir, name), nil)
		if err != nil {
			return nil, err
		}
		t.programs = append(t.programs, p)
	}
	for _, entry := range list {
		encoded, ok := strings.CutPrefix(entry.Name(), diskPrefix)
		if !ok {
			continue
		}
		name, err := hex.DecodeString(encoded)
		if err != nil {
			return nil, err
		}
		s, err := share(load(entry.Name()))
		if err != nil {
			return nil, err
		}
		d := newDisk(s, nil)
		d.repair(t.round())
		t.disks[string(name)] = d
	}
	return t, nil
}

// sinceBoot is a clock that successive processes share.
func sinceBoot() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // Every kernel has this clock.
	return time.Duration(now.Nano())
}

// Close implements server.Tracker.
func (t *Tracker) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := errors.Join(t.state.Close(), t.queues.Close(), t.untracked.Close())
	for _, p := range t.programs {
		err = errors.Join(err, p.Close())
	}
	for _, d := range t.disks {
		err = errors.Join(err, d.Close())
	}
	t.disks = nil
	return err
}
