package libvirt

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
)

const (
	// beginLimit is how long a backup may take to begin. After that it is taken to be stuck; see DropStuckBackup.
	beginLimit = 30 * time.Second
	// occupiedLimit is how long a call waits for an idle monitor before it joins libvirt's queue.
	occupiedLimit = time.Second
	monitorPoll   = 5 * time.Millisecond
)

var (
	asyncJobAttribute = regexp.MustCompile(`\n  <job [^<>]*async='([^']*)'`)
	backupElement     = regexp.MustCompile(`(?s)<domainbackup .*</domainbackup>`)
	startedDisk       = regexp.MustCompile(`<disk [^<>]* state='`)
)

// jobStatus is a domain's long-running job according to libvirt's status file. The calls that report
// the same use QEMU's monitor, and log errors while a job begins or ends.
type jobStatus struct {
	activity  Activity
	beginning bool   // a backup has not started in QEMU yet, or is being undone
	started   []byte // the XML of a backup that has started
}

// statusPath returns the file in which libvirt keeps the state of a running domain.
func (c *Conn) statusPath(name string) string {
	return filepath.Join(filepath.Dir(c.sockets[0]), "qemu", name+".xml")
}

// jobStatus returns false if the file cannot be read. It is private to libvirt, so that is not an error.
func (c *Conn) jobStatus(name string) (jobStatus, bool) {
	text, _ := os.ReadFile(c.statusPath(name))
	text, _, known := bytes.Cut(text, []byte("\n  <domain ")) // the definition may hold any XML as metadata
	switch job := asyncJobAttribute.FindSubmatch(text); {
	case job == nil || string(job[1]) == "none":
		return jobStatus{activity: NoJob}, known
	case string(job[1]) != "backup":
		return jobStatus{activity: Changing}, known
	}
	if backup := backupElement.Find(text); startedDisk.Match(backup) {
		return jobStatus{activity: BackingUp, started: backup}, known
	}
	st, err := os.Stat(c.statusPath(name))
	return jobStatus{activity: BackingUp, beginning: err == nil && time.Since(st.ModTime()).Abs() < beginLimit}, known
}

// StartedBackup is like Session.Backup, but makes no call to libvirt. It misses a job that is still
// beginning, and every job if libvirt's status file cannot be read.
func (c *Conn) StartedBackup(name string) (socket string, exists bool) {
	job, _ := c.jobStatus(name)
	socket, err := backupSocket(string(job.started))
	return socket, err == nil
}

// awaitMonitor must directly precede each call that uses QEMU's monitor. It waits while a backup begins.
//
// Before 10.8, libvirt undoes a backup that has failed to begin without locking the monitor, and
// crashes if another call gets the monitor meanwhile. A call that is queued for the monitor is likely
// to get it just then, so this also waits until there is no queue that a backup could be in.
//
// A backup can still begin between this check and the call. libvirt has no lock that a client could
// hold across both, and no call that it refuses during a backup but that can run a QMP command.
func (s *Session) awaitMonitor() error {
	for began := time.Now(); ; time.Sleep(monitorPoll) {
		// This call also waits while libvirt writes the status file.
		state, _, _, err := s.l.DomainGetControlInfo(s.d, 0)
		if err != nil {
			return err
		}
		if golibvirt.DomainControlState(state) != golibvirt.DomainControlOk && time.Since(began) < occupiedLimit {
			continue
		}
		if job, _ := s.conn.jobStatus(s.d.Name); !job.beginning {
			return nil
		}
		began = time.Now()
	}
}
