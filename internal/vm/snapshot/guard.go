package snapshot

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// GuardFlag is the command-line flag with which this program is started as the guard. Its value is
// the argument for Guard.
const GuardFlag = "snapshot-guard"

const (
	// guardPoll is how often the guard looks at an open cut, and guardScan how often for new ones.
	guardPoll = 10 * time.Millisecond
	guardScan = 50 * time.Millisecond
	// guardLinger is how long the guard waits for its daemon's next cut before it exits.
	guardLinger = 30 * time.Second
)

// guardLock applies an fcntl command to the lock that the running guard holds on f.
func guardLock(f *os.File, command int, kind int16) (int16, error) {
	lock := unix.Flock_t{Type: kind}
	err := unix.FcntlFlock(f.Fd(), command, &lock)
	return lock.Type, err
}

func openGuardLock(runDir string) (*os.File, error) {
	return os.OpenFile(filepath.Join(cutsDir(runDir), "guard.lock"), os.O_RDWR|os.O_CREATE, 0o600)
}

// selfCommand runs this program with one flag, out of reach of the signals for this process group.
func selfCommand(flag, value string) *exec.Cmd {
	return &exec.Cmd{Path: "/proc/self/exe", Args: []string{os.Args[0], "--" + flag, value},
		Stderr: os.Stderr, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
}

// ensureGuard starts the guard unless it runs. The records that exist at the call are then guarded.
func ensureGuard(ctx context.Context, runDir string) error {
	lock, err := openGuardLock(runDir)
	if err != nil {
		return err
	}
	defer lock.Close()
	running := func() bool {
		kind, err := guardLock(lock, unix.F_OFD_GETLK, unix.F_WRLCK)
		return err == nil && kind != unix.F_UNLCK
	}
	if running() {
		return nil
	}
	cmd := selfCommand(GuardFlag, runDir)
	exited := make(chan error, 1)
	go func() {
		_, err := cmd.StdinPipe() // closed when this program ends or is replaced
		if err == nil {
			err = cmd.Run()
		}
		exited <- err
	}()
	for err == nil && !running() {
		select {
		case err = <-exited:
			if err == nil {
				return nil // another guard has done the work
			}
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(guardPoll):
		}
	}
	if err != nil {
		return &redoubt.Error{Op: "start the snapshot guard for", Object: runDir, Err: err}
	}
	return nil
}

// Guard ends the cuts of the daemon with this run directory. It returns once none is left and its
// standard input has ended, or no cut has come for a while, or if another guard is running.
func Guard(runDir string, log *slog.Logger) error {
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP)
	orphaned := make(chan struct{})
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1)) // nothing is ever sent
		close(orphaned)
	}()
	// A record that appears just before the lock is released starts no other guard, hence the loop.
	for len(listRecords(runDir)) > 0 {
		lock, err := openGuardLock(runDir)
		if err != nil {
			return err
		}
		if _, err = guardLock(lock, unix.F_OFD_SETLK, unix.F_WRLCK); err == nil {
			guardAll(runDir, orphaned, log)
		}
		lock.Close()
		if errors.Is(err, unix.EAGAIN) {
			break
		} else if err != nil {
			return err
		}
	}
	return nil
}

func guardAll(runDir string, orphaned <-chan struct{}, log *slog.Logger) {
	var guarded sync.Map
	for last := time.Now(); time.Since(last) < guardLinger; time.Sleep(guardScan) {
		paths := listRecords(runDir)
		if len(paths) == 0 && isClosed(orphaned) {
			return
		}
		for _, path := range paths {
			last = time.Now()
			if _, known := guarded.LoadOrStore(path, true); known {
				continue
			}
			go func() {
				defer guarded.Delete(path)
				if err := guardCut(path, log); err != nil && !errors.Is(err, os.ErrNotExist) {
					log.Error("cannot guard a snapshot", "record", path, "err", err)
					time.Sleep(time.Second)
				}
			}()
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// guardCut watches one cut, ends it, and removes its files.
func guardCut(path string, log *slog.Logger) error {
	r, err := readRecord(path)
	if err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	log = log.With("vm", r.UUID)
	if r.isFreeze() {
		return r.guardFreeze(f, log)
	}
	if r.Proxmox != nil {
		return r.guardHolder(f, log)
	}
	files := scratchFiles{}
	defer files.close()
	listened := r.listening()
	pause := func() {
		if libvirt.At(r.Libvirt).DropStuckBackup(r.Name) {
			log.Warn("libvirt crashed while a snapshot began; removed the unfinished job from its status file")
		}
		time.Sleep(guardPoll)
		if listened = listened || r.listening(); !listened {
			r.yieldToBackup()
		}
	}
	go r.watchScratch(log)

	for began := time.Now(); !r.revoked() && isLocked(f); pause() {
		err := files.keepAhead(r, false)
		if time.Since(began) > overdueAfter {
			err = fmt.Errorf("it has been open for %s", overdueAfter)
		}
		if err != nil {
			log.Warn("ending a snapshot early to protect the guest", "err", err)
			break
		}
	}
	if err := r.revoke(); err != nil {
		return err
	}
	// A job that is beginning must not fail for lack of its directory. libvirt 9.0 would undo it
	// without locking QEMU's monitor, and can crash if another call uses the monitor meanwhile.
	for began := time.Now(); !listened && time.Since(began) < settleTime; pause() {
		_ = files.keepAhead(r, true) // there is nothing to do but try again
	}
	if err := os.RemoveAll(r.dir); err != nil {
		return err
	}
	_ = files.keepAhead(r, true) // opens them, if the cut was short
	for _, s := range files {
		if err := s.discard(); err != nil {
			log.Warn("cannot empty a scratch file", "err", err)
		}
	}
	ended, began := make(chan struct{}), listened
	go func() {
		r.end(log, began)
		if err := undoDenials(rulesPath(r.UUID), r.AppArmor); err != nil && !errors.Is(err, os.ErrNotExist) {
			log.Warn("AppArmor may refuse to merge the VM's external snapshots; see docs/guides/hypervisors.md", "err", err)
		}
		close(ended)
	}()
	for ; !isClosed(ended); pause() {
		_ = files.keepAhead(r, true) // there is nothing to do but try again
	}
	r.removeScratch()
	files.close() // frees the space for the next cut
	return os.Remove(path)
}

// yieldToBackup gives up a cut that has not begun if another program's backup has. The cut's job may
// be waiting in libvirt, and would replace that backup's result. Without scratch files it fails instead,
// before libvirt has added anything to QEMU that it would have to undo.
func (r *record) yieldToBackup() {
	if socket, exists := libvirt.At(r.Libvirt).StartedBackup(r.Name); exists && socket != r.socket() && r.revoke() == nil {
		r.removeScratch()
	}
}

func (r *record) removeScratch() {
	for _, k := range r.Disks {
		os.Remove(k.Scratch)
	}
}

// watchScratch revokes the cut as soon as the file system of its scratch files refuses a write, because
// QEMU would fail the guest's writes. It has its own goroutine, since that file system may also hang.
func (r *record) watchScratch(log *slog.Logger) {
	for ; len(r.Disks) > 0 && !r.revoked(); time.Sleep(guardPoll) {
		if !r.listening() {
			continue // the daemon may still be creating the file
		}
		if err := probeScratch(r.Disks[0].Scratch); err != nil && os.Remove(r.marker()) == nil {
			log.Warn("ending a snapshot early to protect the guest", "err", err)
		}
	}
}

// scratchFiles are those of one cut, by path.
type scratchFiles map[string]*scratch

func (files scratchFiles) keepAhead(r *record, recycle bool) (all error) {
	for _, k := range r.Disks {
		if files[k.Scratch] == nil {
			s, err := openScratch(k.Scratch, k.Size, 0)
			if errors.Is(err, os.ErrNotExist) {
				continue // the daemon has yet to create it
			} else if err != nil {
				return err
			}
			files[k.Scratch] = s
		}
		all = errors.Join(all, files[k.Scratch].keepAhead(recycle))
	}
	return all
}

func (files scratchFiles) close() {
	for _, s := range files {
		s.Close()
	}
	clear(files)
}
