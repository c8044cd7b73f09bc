package snapshot

// Proxmox has no job that would make its other operations wait for a cut. It has a lock file for each
// VM, which every operation takes before it begins, and waits for during 10 seconds (a clone: one).
// A cut holds that lock throughout, so no operation ever meets its nodes or its NBD server. QEMU's
// monitor serves one client at a time, so it is used only to begin and to end the cut.
//
// A cut must end even if the daemon is suspended. Each therefore has a process of its own, the holder:
//
//  1. It takes the VM's lock without waiting, and gives up if an operation is under way.
//  2. It freezes and exports the views (filters.go), and answers on its standard output.
//  3. It closes that output when the daemon should close the cut: after two thirds of holdLimit, or as
//     soon as another program opens the lock file.
//  4. It revokes the cut at the end of its standard input, after holdLimit, waiterGrace after another
//     program opened the lock file, or when the scratch file system is nearly full.
//  5. It removes from QEMU all but the bitmaps, releases the lock, and removes the record.
//
// The holder inherits the lock on the record. If it dies or fails, the guard takes the VM's lock and
// repeats step 5, which needs nothing but QEMU's graph. For a VM that is off, the holder only locks.
//
// The bitmaps are on the top node of each disk, which Proxmox keeps through snapshots, disk moves and
// resizes. They migrate with the VM, and cannot be stored.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// HolderFlag is the command-line flag with which this program is started as a holder. Its value is
// the argument for Hold.
const HolderFlag = "proxmox-cut"

const (
	// holdLimit is when a holder ends its cut. A guest's write waits for its copy to the scratch
	// file for at most a third of it.
	holdLimit = 6 * time.Second
	// waiterGrace is how long the daemon may still read while another program waits.
	waiterGrace = 300 * time.Millisecond
)

var errLockHeld = busyWithJob("a Proxmox operation, such as a disk move, holds its lock")

// proxmoxRecord is the part of a record that only a Proxmox VM has.
type proxmoxRecord struct {
	Root  string        `json:"root,omitempty"` // as for proxmox.New
	Limit time.Duration `json:"limit"`
	Run   int32         `json:"run"` // -1 if the VM is off
	// Since is the Bitmap of the previous cut's ID, if its bitmaps are trusted.
	Since      string `json:"since,omitempty"`
	ScratchDir string `json:"scratch_dir,omitempty"`
}

func (r *proxmoxRecord) conn() *proxmox.Conn { return proxmox.New(r.Root) }

// holderResult is what a holder prints.
type holderResult struct {
	Time        time.Time
	Disks       map[string]heldDisk
	Error, Hint string
	Is          []int // indexes of the holderErrors that the error wraps
}

var holderErrors = []error{capture.ErrBusy, capture.ErrOtherJob, redoubt.ErrUnavailable}

type heldDisk struct {
	Opaque  bool
	Changes *bitmap // of the previous cut; nil if the changes are unknown
}

func (k heldDisk) view(c *exportedCut, name string) *runningView {
	v := &runningView{cut: c, disk: recordedDisk{Target: name}, opaque: k.Opaque}
	if k.Changes != nil {
		v.changes = &changes{bitmap: k.Changes, nodes: []string{drivePrefix + name}}
	}
	return v
}

func (a *holderResult) send(err error) {
	if err != nil {
		a.Error, a.Hint = err.Error(), redoubt.Hint(err)
		for i, kind := range holderErrors {
			if errors.Is(asBusy(err), kind) {
				a.Is = append(a.Is, i)
			}
		}
	}
	_ = json.NewEncoder(os.Stdout).Encode(a) // if the daemon is gone, so is the standard input
}

func (a *holderResult) err() error {
	if a.Error == "" {
		return nil
	}
	is := []error{&redoubt.Error{Hint: a.Hint}}
	for _, i := range a.Is {
		is = append(is, holderErrors[i])
	}
	return redoubt.NewRemoteError(a.Error, is...)
}

// holder is the state of the process that holds a cut.
type holder struct {
	*record
	result  holderResult
	scratch []*os.File
}

// Hold takes and ends the cut whose record is at path.
func Hold(path string, log *slog.Logger) error {
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP)
	r, err := readRecord(path)
	if err != nil || r.Proxmox == nil {
		return cmp.Or(err, errors.New("the record is not that of a Proxmox VM"))
	}
	h := &holder{record: r}
	ctx, end := context.WithTimeout(context.Background(), r.Proxmox.Limit)
	defer end()
	reading, yield := context.WithTimeout(ctx, r.Proxmox.Limit*2/3)
	defer yield()
	lock, err := r.lockVM(func() { yield(); time.AfterFunc(waiterGrace, end) })
	if err != nil {
		h.result.send(err)
		return r.remove()
	}
	defer lock.Close()
	crashpoint.Here("proxmox.locked")
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1)) // nothing is ever sent
		end()
	}()
	if err = h.begin(ctx); err != nil && ctx.Err() != nil {
		err = errGivenUp
	}
	if h.result.send(err); err == nil {
		context.AfterFunc(reading, func() { os.Stdout.Close() })
		if err := h.wait(ctx); err != nil {
			log.Warn("ending a snapshot early, because its scratch space is running out", "vm", r.UUID, "err", err, "hint", scratchHint)
		}
	}
	crashpoint.Here("proxmox.closing")
	if err := r.endCut(); err != nil {
		return err
	}
	crashpoint.Here("proxmox.undone")
	lock.Close()
	for _, f := range h.scratch {
		f.Close() // only now is its space freed, which QEMU would do while the guest waits
	}
	return r.remove()
}

// begin checks under the lock what the daemon has seen without it, and then takes the cut.
func (h *holder) begin(ctx context.Context) error {
	conn := h.Proxmox.conn()
	if err := checkNoOperation(conn, h.Name); err != nil {
		return err
	}
	if !h.sameRun() {
		return errChanging
	}
	if len(h.Disks) == 0 {
		return nil
	}
	return withTree(ctx, conn, h.Name, h.takeCut)
}

func (r *record) sameRun() bool {
	run, _ := r.Proxmox.conn().Process(r.Name)
	return run == r.Proxmox.Run
}

func (r *record) migrating() bool {
	config, err := r.Proxmox.conn().Config(r.Name)
	return err == nil && config["lock"] == "migrate"
}

// wait returns when the cut must end, with an error if that is for lack of scratch space.
func (h *holder) wait(ctx context.Context) (err error) {
	for err == nil && !h.revoked() && uptime.Sleep(ctx, guardPoll) == nil {
		if len(h.scratch) > 0 {
			err = checkRoom(h.scratch[0], 0)
		}
	}
	return err
}

// endCut revokes the cut, and removes it from QEMU. The caller or a migration holds the VM's lock.
func (r *record) endCut() error {
	if err := r.revoke(); err != nil || len(r.Disks) == 0 || !r.sameRun() {
		return err
	}
	// Ending a cut flushes the disks. A program that waits should not meet the filters for the sake of
	// a few seconds, but it gives up after 10, and may be the one that stops a QEMU that hangs.
	ctx, cancel := context.WithTimeout(context.Background(), r.Proxmox.Limit*4/3)
	defer cancel()
	err := withTree(ctx, r.Proxmox.conn(), r.Name, r.removeFilters)
	if !r.sameRun() {
		return nil
	}
	return err
}

// guardHolder waits for the end of the holder whose record is open as f, and removes what that has left.
func (r *record) guardHolder(f *os.File, log *slog.Logger) error {
	for isLocked(f) {
		time.Sleep(guardPoll)
	}
	for warned := false; ; {
		if _, err := os.Stat(r.path()); err != nil {
			return err
		}
		if len(r.Disks) == 0 || !r.sameRun() {
			return r.remove()
		}
		lock, err := r.lockVM(nil)
		switch held := errors.Is(err, errLockHeld); {
		case held && r.migrating():
			// A migration keeps the lock, and fails if it meets a cut. It leaves the nodes below the top alone.
			err = r.endCut()
		case held:
			time.Sleep(guardPoll) // other operations release the lock for a moment before they use QEMU
			continue
		case err == nil:
			err = errors.Join(r.endCut(), lock.Close())
		}
		if err == nil {
			return r.remove()
		}
		if !warned {
			log.Warn("cannot end a snapshot yet", "err", err)
		}
		warned = true
		time.Sleep(time.Second)
	}
}

// lockVM takes Proxmox's lock of the VM, or returns errLockHeld. Unless wanted is nil, it is called when
// another program opens the lock file, as Proxmox does before it waits. That watch lasts as long as this process.
func (r *record) lockVM(wanted func()) (*os.File, error) {
	path := r.Proxmox.conn().LockPath(r.Name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if wanted != nil {
		err = onOpen(path, wanted)
	}
	if err == nil {
		err = os.NewSyscallError("flock", unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB))
	}
	if err == nil {
		return f, nil
	}
	if f.Close(); errors.Is(err, unix.EWOULDBLOCK) {
		err = errLockHeld
	}
	return nil, err
}

// onOpen calls fn in another goroutine when a file is next opened.
func onOpen(path string, fn func()) error {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("inotify_init1", err)
	}
	events := os.NewFile(uintptr(fd), "inotify")
	if _, err := unix.InotifyAddWatch(fd, path, unix.IN_OPEN); err != nil {
		return errors.Join(os.NewSyscallError("inotify_add_watch", err), events.Close())
	}
	go func() {
		_, _ = events.Read(make([]byte, 4096)) // giving way is also the answer to an error
		fn()
	}()
	return nil
}
