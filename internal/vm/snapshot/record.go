package snapshot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

var recordFormat = jsonfile.Format{Name: "redoubt-cut", Version: 1}

const (
	recordSuffix = ".cut"
	// intactMode is given to a record by the guard, if the view was still frozen when it was revoked.
	intactMode = 0o400
)

// record tells the guard about a cut. Like QEMU it does not outlive a reboot, so it is not synced.
type record struct {
	Libvirt []string       `json:"libvirt"`
	UUID    uuid.UUID      `json:"uuid"`
	Name    string         `json:"name"`
	Disks   []recordedDisk `json:"disks"`
	// ThawAfter is set in the record of a freeze.
	ThawAfter time.Duration `json:"thaw_after,omitempty"`
	// AppArmor holds the domain's rules from before the cut, if it is confined.
	AppArmor string `json:"apparmor,omitempty"`
	// Proxmox is set for a Proxmox VM. Name is then its VMID, and the Disks have only their targets.
	Proxmox *proxmoxRecord `json:"proxmox,omitempty"`

	dir string // holds the cut's socket and its marker
}

type recordedDisk struct {
	Target  string `json:"target"`
	Node    string `json:"node"`
	Size    uint64 `json:"size"`
	Scratch string `json:"scratch"`
}

// job returns the ID that libvirt gives to any backup job of the disk.
func (k recordedDisk) job() string { return "backup-" + k.Target + "-" + k.Node }

func cutsDir(runDir string) string { return filepath.Join(runDir, "cuts") }

func (r *record) path() string   { return r.dir + recordSuffix }
func (r *record) socket() string { return filepath.Join(r.dir, "nbd.sock") }

// marker exists until the cut is revoked.
func (r *record) marker() string { return filepath.Join(r.dir, "valid") }
func (r *record) revoke() error  { return os.RemoveAll(r.marker()) }
func (r *record) revoked() bool  { return unix.Access(r.marker(), unix.F_OK) != nil }

// listening reports whether QEMU has created the cut's socket.
func (r *record) listening() bool { return unix.Access(r.socket(), unix.F_OK) == nil }

func (r *record) remove() error { return errors.Join(os.RemoveAll(r.dir), os.Remove(r.path())) }

// recordFor returns a new record for the VM with this name. id tells the records of a host apart.
func (m *vmBase) recordFor(name, id string) *record {
	r := m.hypervisor.newRecord()
	r.UUID, r.Name, r.dir = m.o.UUID, name, filepath.Join(cutsDir(m.o.RunDir), id)
	return r
}

// publish writes the record. It is locked until the returned file is closed.
func (r *record) publish() (*os.File, error) {
	content, err := recordFormat.Encode(r)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(r.marker(), 0o700); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(r.dir, "")
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(r.dir))
	}
	_, err = f.Write(content)
	if err = errors.Join(err, unix.Flock(int(f.Fd()), unix.LOCK_EX)); err == nil {
		err = os.Rename(f.Name(), r.path())
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.RemoveAll(r.dir))
	}
	return f, nil
}

// isLocked reports whether the daemon still holds the record that is open as f.
func isLocked(f *os.File) bool { return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil }

func readRecord(path string) (*record, error) {
	r := &record{dir: strings.TrimSuffix(path, recordSuffix)}
	return r, recordFormat.Read(vfs.OS, path, r)
}

// filesIn returns the paths in dir whose names match a pattern.
func filesIn(dir, pattern string) (paths []string) {
	entries, _ := os.ReadDir(dir) // it is created by the first cut
	for _, e := range entries {
		if ok, _ := filepath.Match(pattern, e.Name()); ok {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

func listRecords(runDir string) []string { return filesIn(cutsDir(runDir), "*"+recordSuffix) }

// openCuts returns the machine's cuts that the guard has yet to end.
func (m *vmBase) openCuts() []*record { return slices.DeleteFunc(m.records(), (*record).isFreeze) }

func (m *vmBase) records() (records []*record) {
	for _, path := range listRecords(m.o.RunDir) {
		if r, err := readRecord(path); err == nil && r.UUID == m.o.UUID {
			records = append(records, r)
		}
	}
	return records
}

// endCuts revokes the machine's cuts, and waits until they have ended.
func (m *vmBase) endCuts(ctx context.Context) error {
	for _, r := range m.openCuts() {
		if err := r.revoke(); err != nil {
			return err
		}
	}
	return m.awaitEnded(ctx)
}

// awaitEnded waits until the guard has ended the machine's cuts. It also removes scratch files
// that a crash of the host has left.
func (m *vmBase) awaitEnded(ctx context.Context) error {
	wait, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for len(m.openCuts()) > 0 {
		if err := ensureGuard(wait, m.o.RunDir); err != nil {
			return err
		}
		if uptime.Sleep(wait, guardPoll) != nil {
			return m.hypervisor.whyNotEnded(ctx)
		}
	}
	for _, path := range filesIn(m.o.ScratchDir, "*"+m.o.UUID.String()+"-*.scratch") { // the names of 0.3.0 have no prefix
		m.o.Logger.Info("removing a leftover scratch file", "path", path)
		os.Remove(path)
	}
	return nil
}

// scratchName begins with the name of the profile, by which packaging/libvirt/apparmor admits only this domain.
func (m *Machine) scratchName(cut, target string) string {
	return fmt.Sprintf("%s-%s-%s.scratch", profileName(m.o.UUID), cut, target)
}
