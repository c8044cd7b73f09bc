package libvirt

import (
	"context"
	"encoding/xml"
	"slices"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"
)

// Session is one connection for several calls on one domain.
type Session struct {
	conn *Conn
	l    *golibvirt.Libvirt
	d    golibvirt.Domain
}

// Session connects to libvirt and calls f. op names the operation in errors.
func (c *Conn) Session(ctx context.Context, op string, id uuid.UUID, f func(*Session) error) error {
	return c.call(ctx, op, id.String(), func(l *golibvirt.Libvirt) error {
		d, err := l.DomainLookupByUUID(golibvirt.UUID(id))
		if err != nil {
			return err
		}
		return f(&Session{c, l, d})
	})
}

// Sockets returns the paths at which libvirt is looked for.
func (c *Conn) Sockets() []string { return slices.Clone(c.sockets) }

// At returns a Conn for the result of Sockets.
func At(sockets []string) *Conn { return &Conn{sockets: sockets} }

// Name returns the domain's name.
func (s *Session) Name() string { return s.d.Name }

// Activity is what libvirt is doing with a domain.
type Activity int

// A domain has at most one long-running job. Block jobs do not count.
const (
	Inactive  Activity = iota // the domain is off
	NoJob                     // it is running or paused
	BackingUp                 // it has a backup job
	Changing                  // it is starting, stopping, migrating, or being saved or snapshotted
)

// Activity returns what libvirt is doing with the domain.
func (s *Session) Activity() (Activity, error) {
	state, reason, err := s.l.DomainGetState(s.d, 0)
	if err != nil {
		return 0, err
	}
	switch golibvirt.DomainState(state) {
	case golibvirt.DomainShutoff:
		return Inactive, nil
	case golibvirt.DomainShutdown:
		return Changing, nil
	case golibvirt.DomainPaused:
		switch golibvirt.DomainPausedReason(reason) {
		case golibvirt.DomainPausedStartingUp, golibvirt.DomainPausedShuttingDown, golibvirt.DomainPausedPostcopy, golibvirt.DomainPausedPostcopyFailed:
			return Changing, nil
		}
	}
	if job, known := s.conn.jobStatus(s.d.Name); known {
		return job.activity, nil
	}
	kind, stats, err := s.l.DomainGetJobStats(s.d, 0)
	switch {
	case hasCode(err, golibvirt.ErrOperationUnsupported): // an incoming migration has no statistics
		return Changing, nil
	case hasCode(err, golibvirt.ErrInternalError): // nor has a backup that is beginning; see DropStuckBackup
		return BackingUp, nil
	case err != nil || golibvirt.DomainJobType(kind) == golibvirt.DomainJobNone:
		return NoJob, err
	case isBackup(stats):
		return BackingUp, nil
	}
	return Changing, nil
}

// Disks returns the disks that the domain runs with, or would start with.
func (s *Session) Disks() ([]libvirtxml.DomainDisk, error) {
	_, parsed, err := describe(s.l, s.d, 0)
	if err != nil {
		return nil, err
	}
	return parsed.Devices.Disks, nil
}

// Run returns the ID that libvirt has given to this run of the domain.
func (s *Session) Run() int32 { return s.d.ID }

// QMP is like Conn.QMP.
func (s *Session) QMP(command string, arguments, result any) error {
	return execute(command, arguments, result, func(request string) (string, error) {
		if err := s.awaitMonitor(); err != nil {
			return "", err
		}
		return s.l.QEMUDomainMonitorCommand(s.d, request, 0)
	})
}

// BeginBackup starts a backup job that serves disks at an NBD socket. scratch maps their targets
// to existing qcow2 files.
func (s *Session) BeginBackup(socket string, scratch map[string]string) error {
	disks := &libvirtxml.DomainBackupPullDisks{}
	for target, path := range scratch {
		disks.Disks = append(disks.Disks, libvirtxml.DomainBackupPullDisk{Name: target, Backup: "yes",
			Scratch: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}}})
	}
	server := &libvirtxml.DomainBackupPullServer{UNIX: &libvirtxml.DomainBackupPullServerUNIX{Socket: socket}}
	text, err := (&libvirtxml.DomainBackup{Pull: &libvirtxml.DomainBackupPull{Server: server, Disks: disks}}).Marshal()
	if err != nil {
		return err
	}
	return s.l.DomainBackupBegin(s.d, text, nil, golibvirt.DomainBackupBeginReuseExternal)
}

// ScratchNodes returns the names of QEMU's nodes for the scratch files of the backup job, by path.
// It returns none if there is no job, or if libvirt is too old to report them.
func (s *Session) ScratchNodes() (map[string]string, error) {
	nodes := map[string]string{}
	text, err := s.l.DomainBackupGetXMLDesc(s.d, 0)
	if hasCode(err, golibvirt.ErrNoDomainBackup) {
		return nodes, nil
	} else if err != nil {
		return nil, err
	}
	var job struct { // libvirtxml lacks the index
		Disks []struct {
			Index   uint `xml:"index,attr"`
			Scratch struct {
				File string `xml:"file,attr"`
			} `xml:"scratch"`
		} `xml:"disks>disk"`
	}
	err = xml.Unmarshal([]byte(text), &job)
	for _, k := range job.Disks {
		if k.Index != 0 {
			nodes[k.Scratch.File] = formatNode(&libvirtxml.DomainDiskSource{Index: k.Index})
		}
	}
	return nodes, err
}

// Backup reports whether the domain has a backup job, and returns the job's Unix socket if it has one.
func (s *Session) Backup() (socket string, exists bool, _ error) {
	text, err := s.l.DomainBackupGetXMLDesc(s.d, 0)
	if hasCode(err, golibvirt.ErrNoDomainBackup) {
		return "", false, nil
	} else if err != nil {
		return "", false, err
	}
	socket, err = backupSocket(text)
	return socket, true, err
}

func backupSocket(text string) (socket string, _ error) {
	var b libvirtxml.DomainBackup
	if err := b.Unmarshal(text); err != nil {
		return "", err
	}
	if b.Pull != nil && b.Pull.Server != nil && b.Pull.Server.UNIX != nil {
		socket = b.Pull.Server.UNIX.Socket
	}
	return socket, nil
}

// AbortJob asks libvirt to end the domain's job, whichever that is. It does not wait.
func (s *Session) AbortJob() error { return s.l.DomainAbortJob(s.d) }

// CollectBackupJob makes libvirt notice that QEMU has ended the backup job of a disk, without the
// help of libvirt's event thread.
//
// A synchronous call to end a block job processes that job's pending event, even if the call is
// refused. A pivot is always refused for a backup job, so it cannot end that of another program.
func (s *Session) CollectBackupJob(target string) {
	_ = s.l.DomainBlockJobAbort(s.d, target, golibvirt.DomainBlockJobAbortPivot)
}

// IsLockTimeout reports whether a call gave up waiting for another job on its domain.
func IsLockTimeout(err error) bool { return hasCode(err, golibvirt.ErrOperationTimeout) }
