package libvirt

import golibvirt "github.com/digitalocean/go-libvirt"

// BackupResult is what "virsh domjobinfo --completed" shows of a backup. libvirt keeps one result for
// each domain, until it is read or the next job ends.
type BackupResult struct {
	Exists, Succeeded, Cancelled bool
	// Neither is set if the job had nothing to copy, or was ended by a stop of the domain or a restart of libvirt.
	Push, Pull bool
	// Milliseconds is how long the job took.
	Milliseconds uint64
}

// BackupResult returns the result of the domain's last job if that was a backup, and leaves it for
// others to read. There is none while a job runs.
func (s *Session) BackupResult() (BackupResult, error) {
	kind, stats, err := s.l.DomainGetJobStats(s.d, golibvirt.DomainJobStatsCompleted|golibvirt.DomainJobStatsKeepCompleted)
	if err != nil || !isBackup(stats) {
		return BackupResult{}, err
	}
	outcome := golibvirt.DomainJobType(kind)
	r := BackupResult{Exists: true, Succeeded: outcome == golibvirt.DomainJobCompleted, Cancelled: outcome == golibvirt.DomainJobCancelled}
	for _, p := range stats {
		switch p.Field {
		case golibvirt.DomainJobDiskTotal:
			r.Push = true
		case golibvirt.DomainJobDiskTempTotal:
			r.Pull = true
		case golibvirt.DomainJobTimeElapsed:
			r.Milliseconds, _ = p.Value.I.(uint64)
		}
	}
	return r, nil
}

// DiscardResult makes libvirt forget the result of the domain's last job.
func (s *Session) DiscardResult() error {
	_, _, err := s.l.DomainGetJobStats(s.d, golibvirt.DomainJobStatsCompleted)
	return err
}

func isBackup(stats []golibvirt.TypedParam) bool {
	for _, p := range stats {
		if p.Field == "operation" {
			return p.Value.I == int32(golibvirt.DomainJobOperationStrBackup)
		}
	}
	return false
}
