package reboot

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
	"github.com/redoubt-dr/redoubt/internal/server/track"
)

const (
	// LastPins shows the tracker's pins in a place that systemd never unmounts.
	LastPins = "/sys/fs/bpf/redoubt-shutdown"
	// disksTimeout is how long a boot waits for a controller to find its disks.
	disksTimeout = 5 * time.Second
	// prepareTimeout keeps a disk that hangs from holding up the shutdown.
	prepareTimeout = 30 * time.Second
	// planReads and saveReads limit the reading of file systems with many groups. They leave time for the
	// rest of Prepare, and of Save, which is killed after 20 seconds.
	planReads, saveReads = 22 * time.Second, 12 * time.Second
	// largestBoot is the size up to which a file system may be /boot.
	largestBoot = 2 << 30
)

// Steps are the steps of the package comment. If one fails, the disks are compared after the boot.
type Steps struct {
	RunDir, DataDir string
	Console         io.Writer

	system hardware.System
}

// Prepare runs at a shutdown, before the daemon stops. stopped says whether all applications have.
func (s Steps) Prepare(stopped bool) error {
	if err := os.WriteFile(unflushedPath(s.RunDir), nil, 0o600); err != nil {
		return err
	}
	if err := recordFormat.Write(vfs.OS, planPath(s.RunDir), record{}); err != nil { // enough for a last point
		return err
	}
	done := make(chan error, 1)
	go func() {
		plan, err := s.plan(stopped)
		if err == nil {
			err = recordFormat.Write(vfs.OS, planPath(s.RunDir), plan)
		}
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(prepareTimeout):
		return fmt.Errorf("the disks have not answered within %s, and will be compared after the next boot", prepareTimeout)
	}
}

func (s Steps) plan(stopped bool) (plan record, err error) {
	r, err := server.ReadRecord(s.DataDir)
	if r == nil {
		return plan, err
	}
	disks, _, err := findStorage(s.system, r.Disks, r.Excluded)
	if err != nil {
		return plan, err
	}
	disks.deadline = time.Now().Add(planReads)
	if disks.flush(); stopped {
		_ = os.Remove(unflushedPath(s.RunDir)) // if it stays, the last point only counts as incomplete
	}
	if !s.system.IsCopy() {
		if err := errors.Join(os.MkdirAll(LastPins, 0o700), unix.Mount(server.PinDir(s.RunDir), LastPins, "", unix.MS_BIND, "")); err != nil {
			return plan, fmt.Errorf("keep the tracker running: %w", err)
		}
	}
	if err := createFile(File); err != nil {
		return plan, err
	}
	devices := disks.topDevices()
	if s.system.Glob("/boot/*") == nil { // it is already unmounted
		devices = slices.DeleteFunc(devices, func(name string) bool { return disks.whole(name).Len <= largestBoot })
	}
	for _, path := range s.system.Glob("/boot/grub*/grubenv") { // GRUB writes it in place
		if device, ranges, err := blocksOf(path); err == nil {
			plan.Volatile = append(plan.Volatile, disks.locate(device, ranges...)...)
		} else {
			devices = slices.DeleteFunc(devices, func(name string) bool { return name == device })
		}
	}
	plan.Disks, plan.Excluded = disks.disks, r.Excluded
	plan.Volumes = slices.Concat(disks.fileSystems(devices...), disks.unpartitioned(), disks.freeExtents(listSegments()))
	return plan, nil
}

// Save runs last at a shutdown.
func (s Steps) Save() error {
	var r record
	if err := recordFormat.Read(vfs.OS, planPath(s.RunDir), &r); errors.Is(err, fs.ErrNotExist) || err == nil && r.Disks == nil {
		return nil
	} else if err != nil {
		return err
	}
	disks, _, err := findStorage(s.system, r.Disks, r.Excluded)
	if err != nil {
		return err
	}
	disks.deadline = time.Now().Add(saveReads)
	if s.system.IsCopy() {
		r.Volumes, r.State = disks.takeEvidence(r.Volumes), stateOfCopy(disks.disks)
		return disks.save(r, File)
	}
	if r.State, err = ReadState(s.RunDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	tracker, err := track.OpenUntested(LastPins)
	if err != nil {
		return err
	}
	defer tracker.Close()
	r.Volumes = disks.takeEvidence(r.Volumes)
	if err := r.State.AddTracked(tracker, disks.disks); err != nil {
		return err
	}
	return disks.save(r, File)
}

func stateOfCopy(disks []server.Disk) State {
	s := State{FromCopy: true, Backlog: capture.Backlog{Disks: map[string]capture.DiskBacklog{}}}
	for _, d := range disks {
		s.Backlog.Disks[d.Name] = capture.DiskBacklog{Size: d.Size}
	}
	return s
}

// AddTracked adds the tracker's blocks to the backlog, and drops the disks of which it may have missed one.
func (s *State) AddTracked(t server.Tracker, disks []server.Disk) error {
	if err := errors.Join(t.Follow(disks), t.Begin(func(string, redoubt.Extent) {})); err != nil {
		return err
	}
	mark := t.Retained(s.AddChanged)
	maps.DeleteFunc(s.Backlog.Disks, func(name string, _ capture.DiskBacklog) bool {
		session, err := t.Session(name)
		return err != nil || session != s.Origin.Sessions[name] || mark > s.Origin.Number
	})
	return nil
}

// save writes r into a file that createFile has made.
func (s storage) save(r record, path string) error {
	device, ranges, err := blocksOf(path)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(s.mounts, func(m sysfs.Mount) bool { return s.deviceOf(m) == device && isReadOnly(m) }) {
		return errors.New("the root file system is still mounted for writing")
	}
	pieces := s.locate(device, ranges...)
	r.Volatile = append(r.Volatile, pieces...)
	r.State.shorten()
	data, err := recordFormat.Encode(r)
	if err != nil {
		return err
	}
	if err = overwrite(device, ranges, data); errors.Is(err, unix.EBUSY) && len(pieces) == len(ranges) {
		// This kernel forbids writes to a mounted device, but not to its disk. That will do without mirrors or encryption.
		for i, p := range pieces {
			ranges[i] = p.Extent
		}
		return overwrite(s.deviceNamed(pieces[0].Disk), ranges, data)
	}
	return err
}

// Resume runs first at a boot.
func (s Steps) Resume() error {
	if s.system.IsCopy() {
		return nil
	}
	_ = os.Remove(planPath(s.RunDir)) // it exists only after a soft reboot
	if unix.Unmount(LastPins, unix.MNT_DETACH) == nil {
		return nil // the tracker and the daemon's State have outlasted a soft reboot too
	}
	r, err := readFile(File)
	if err != nil {
		fmt.Fprintf(s.Console, "the disks will be compared with the secondary site: %v\n", err)
		return nil
	}
	disks, all, err := findStorage(s.system, r.Disks, r.Excluded)
	for end := time.Now().Add(disksTimeout); err == nil && !all && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
		disks, all, err = findStorage(s.system, r.Disks, r.Excluded)
	}
	if err != nil {
		return err
	}
	tracker, err := track.OpenUntested(server.PinDir(s.RunDir))
	if err != nil {
		return err
	}
	defer tracker.Close()
	if err := r.State.Continue(tracker, disks.disks); err != nil {
		return err
	}
	for _, name := range disks.checkVolumes(&r) {
		fmt.Fprintf(s.Console, "%s may have changed since the shutdown, and will be compared with the secondary site\n", name)
	}
	return r.State.Write(s.RunDir)
}

// Continue has a new tracker follow the disks, and drops any others from the backlog.
func (s *State) Continue(t server.Tracker, disks []server.Disk) error {
	if err := t.Follow(disks); err != nil {
		return err
	}
	s.Origin = rounds.Origin{Sessions: map[string]string{}}
	maps.DeleteFunc(s.Backlog.Disks, func(name string, _ capture.DiskBacklog) bool {
		session, err := t.Session(name)
		s.Origin.Sessions[name] = session
		return err != nil
	})
	return nil
}

// checkVolumes adds to the backlog whatever the evidence does not vouch for. It returns the names of the
// volumes that have changed.
func (s storage) checkVolumes(r *record) (changed []string) {
	unchanged := map[string][]redoubt.Extent{}
	for _, v := range r.Volumes {
		written, ok := s.check(v)
		if !ok {
			changed = append(changed, v.Name)
			continue
		}
		r.Volatile = append(r.Volatile, written...)
		for _, p := range v.Area {
			unchanged[p.Disk] = append(unchanged[p.Disk], p.Extent)
		}
	}
	for _, p := range r.Volatile {
		r.State.AddChanged(p.Disk, p.Extent)
	}
	for name, d := range r.State.Backlog.Disks {
		d.Unknown = append(d.Unknown, extents.Without(redoubt.Extent{Len: d.Size}, extents.Union(unchanged[name]))...)
		r.State.Backlog.Disks[name] = d
	}
	return changed
}
