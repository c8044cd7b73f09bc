package libvirt

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"

	"golang.org/x/sys/unix"
)

var backupJobElement = regexp.MustCompile(`(?m)^  <job [^<>]*async='backup'[^<>]*/>\n`)

// DropStuckBackup works around a defect of libvirt, seen in 9.0 and 11.3. libvirt records that a
// domain has a backup job before it records the backup. After a crash in between, it restores a job
// that no call can end, and that blocks backups, snapshots and migration until the domain stops.
//
// If libvirt is not running and the domain's status file is in exactly that state, DropStuckBackup
// removes the job from the file and returns true.
func (c *Conn) DropStuckBackup(name string) bool {
	path := c.statusPath(name)
	dir := filepath.Dir(path)
	if !driverStopped(dir) {
		return false
	}
	text, err := os.ReadFile(path)
	if err != nil || bytes.Contains(text, []byte("<domainbackup")) || !backupJobElement.Match(text) {
		return false
	}
	temp := path + ".redoubt"
	defer os.Remove(temp)
	return os.WriteFile(temp, backupJobElement.ReplaceAll(text, nil), 0o600) == nil && driverStopped(dir) && os.Rename(temp, path) == nil
}

// driverStopped tests the lock that libvirt takes before it reads the status files in dir.
func driverStopped(dir string) bool {
	f, err := os.Open(filepath.Join(dir, "driver.pid"))
	if err != nil {
		return os.IsNotExist(err)
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type == unix.F_UNLCK
}
