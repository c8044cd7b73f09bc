package snapshot

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	// settleTime is how long libvirt gets to finish beginning or ending a job by itself.
	settleTime = 3 * time.Second
	// collectAfter is how long libvirt's event thread gets to notice that QEMU has ended a job.
	collectAfter = 500 * time.Millisecond
	endRetry     = 200 * time.Millisecond
)

// end returns when neither libvirt nor QEMU has anything left of a revoked cut, or its record is gone.
// Only a cut whose job began has a result in libvirt.
func (r *record) end(log *slog.Logger, began bool) {
	for try := 0; ; try++ {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		err := libvirt.At(r.Libvirt).Session(ctx, "end the snapshot of VM", r.UUID, r.endIn)
		if began && (err == nil || noQEMU(err)) { // a result outlasts QEMU
			err = libvirt.At(r.Libvirt).Session(ctx, "end the snapshot of VM", r.UUID, func(s *libvirt.Session) error { return discardOwnResult(s, try > 0) })
		}
		cancel()
		if _, gone := os.Stat(r.path()); err == nil || noQEMU(err) || errors.Is(gone, os.ErrNotExist) {
			return
		}
		if try%300 == 1 {
			log.Warn("cannot end a snapshot yet", "err", err)
		}
		time.Sleep(endRetry)
	}
}

func (r *record) endIn(s *libvirt.Session) error {
	frozen, err := r.frozen(s)
	if err != nil {
		return err
	}
	if frozen {
		_ = os.Chmod(r.path(), intactMode) // otherwise the daemon distrusts its reads
		if err := abort(s); err != nil {
			return err
		}
	}
	for began := time.Now(); ; time.Sleep(guardPoll) {
		settled := time.Since(began) > settleTime
		activity, err := s.Activity()
		socket, anyBackup := libvirt.At(r.Libvirt).StartedBackup(r.Name)
		unidentified := activity == libvirt.BackingUp && !anyBackup
		if unidentified && time.Since(began) < collectAfter {
			continue // it has just ended, or another one is beginning
		}
		if unidentified || settled && err == nil { // libvirt logs an error if there is none
			socket, anyBackup, err = s.Backup()
		}
		switch {
		case err != nil:
			return err
		case socket == r.socket() && settled:
			return errors.Join(errors.New("libvirt has not ended the backup job"), abort(s))
		case socket == r.socket():
			if time.Since(began) > collectAfter {
				r.collectJob(s)
			}
			continue
		}
		nodes, err := queryWithDetached(s)
		if err != nil {
			return err
		}
		switch left := r.scratchNodes(nodes); {
		case len(left) == 0 && (anyBackup || activity != libvirt.BackingUp):
			return nil
		case !settled:
		case len(left) == 0:
			return errors.New("libvirt has a backup job without a backup; if this lasts, restart libvirt")
		default:
			if err := r.removeOrphans(s, left, anyBackup || activity == libvirt.Changing); err != nil {
				return err
			}
		}
	}
}

// collectJob has libvirt finish one disk's job that has ended in QEMU.
//
// libvirt handles the events of all VMs in one thread. If a guest opens or closes a channel, such as
// its agent's, that thread waits for the backup to end, and so never gets to the events that end it.
// After 30 seconds it would drop the channel's event, and the agent would stay disconnected.
func (r *record) collectJob(s *libvirt.Session) {
	jobs, _ := queryJobs(s) // the caller's next call reports an error
	for _, k := range r.Disks {
		if jobs[k.job()] == "concluded" {
			s.CollectBackupJob(k.Target)
			return
		}
	}
}

// abort hides the kind of its error, because noQEMU would mistake "no job is active".
func abort(s *libvirt.Session) error {
	if err := s.AbortJob(); err != nil {
		return errors.New(err.Error())
	}
	return nil
}

// frozen reports whether the cut's job still preserves the view of every disk.
func (r *record) frozen(s *libvirt.Session) (bool, error) {
	jobs, err := queryJobs(s)
	if err != nil || slices.ContainsFunc(r.Disks, func(k recordedDisk) bool { return !jobActive(jobs[k.job()]) }) {
		return false, err
	}
	socket, _, err := s.Backup()
	return socket == r.socket(), err
}

// scratchNodes returns the cut's nodes in an order in which they can be deleted.
func (r *record) scratchNodes(g graph) (nodes []*node) {
	for _, k := range r.Disks {
		format, file := g.scratch(k.Scratch)
		nodes = append(nodes, format, file)
	}
	return slices.DeleteFunc(nodes, func(n *node) bool { return n == nil })
}

// removeOrphans removes from QEMU what libvirt has lost track of in a crash. If libvirt has another
// job by now, QEMU's jobs and NBD server may belong to that.
func (r *record) removeOrphans(s *libvirt.Session, nodes []*node, otherJob bool) (err error) {
	if !otherJob {
		// Each of these may be gone already. If one remains, its node cannot be deleted.
		_ = s.QMP("nbd-server-stop", nil, nil)
		for _, k := range r.Disks {
			_ = s.QMP("job-cancel", object{"id": k.job()}, nil)
		}
		time.Sleep(endRetry)
		for _, k := range r.Disks {
			_ = s.QMP("job-dismiss", object{"id": k.job()}, nil)
		}
	}
	for _, n := range nodes {
		err = errors.Join(err, s.QMP("blockdev-del", object{"node-name": n.Name}, nil))
	}
	return err
}
