package agent

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/lio"
)

const (
	poll = time.Second
	// removeTimeout is how long a removal waits for the disk before it fails the disk's requests.
	removeTimeout = 5 * time.Second
)

var errStalled = &redoubt.Error{Op: "serve the disk", Err: fmt.Errorf("it has not answered for %v, so its initiators are logged out until it does", stallTimeout),
	Hint: "check the disk's group with `redoubt status`"}

// order is the daemon's latest request for a target.
type order struct {
	share  *Share // nil if the target was adopted, and its daemon has not called yet
	uid    uint32
	number int // counts the calls
	remove bool
}

// outcome is the result of an order.
type outcome struct {
	order    order
	err      error
	sessions []lio.Session
}

// worker keeps one share as its daemon wants it.
type worker struct {
	agent  *agent
	target lio.Target
	owner  string
	log    *slog.Logger
	bell   bell.Bell

	// The agent's mutex guards these fields.
	order       order
	last        outcome
	connections int   // a copy of the device's count
	broken      error // why the device does not work, or cannot be removed

	// These belong to run.
	disk      lio.Disk // zero while there is no target
	device    device
	started   int           // the number of the latest order that was begun
	loggedOut bool          // because the device has stalled
	job       chan struct{} // closed when the latest change to the target has returned
	synced    time.Time     // for SyncReservations; belongs to the job
}

// start runs a worker, which waits until the caller releases a.mu.
func (a *agent) start(target lio.Target, owner string, disk lio.Disk) *worker {
	w := &worker{agent: a, target: target, owner: owner, log: a.log.With("target", target), bell: bell.New(),
		disk: disk, device: device{path: disk.Device, adopted: disk.Device != ""}, job: make(chan struct{})}
	close(w.job)
	a.workers[string(target)] = w
	go w.run()
	return w
}

// busy reports whether a call should wait for the worker. The caller holds the agent's mutex.
func (w *worker) busy() bool {
	return w.order.remove || w.last.order.number != w.order.number && w.broken == nil
}

// status describes the share, whose latest settings may have been refused. The caller holds the agent's mutex.
func (w *worker) status(refused error) Status {
	s := Status{Target: string(w.target), State: Starting, Connections: w.connections}
	for _, session := range w.last.sessions {
		s.Sessions = append(s.Sessions, Session(session))
	}
	err := cmp.Or(refused, w.broken)
	if reflect.DeepEqual(w.last.order.share, w.order.share) {
		s.State, err = Ready, cmp.Or(err, w.last.err)
	}
	if err != nil {
		s.State, s.Error, s.Hint = Failed, err.Error(), redoubt.Hint(err)
	}
	if w.order.remove {
		s.State = Removing
	}
	return s
}

// locked calls f with the agent's mutex, and wakes the calls that wait for a worker.
func (w *worker) locked(f func()) {
	w.agent.mu.Lock()
	defer w.agent.mu.Unlock()
	f()
	w.agent.changed.Broadcast()
}

func (w *worker) run() {
	tick := time.NewTicker(poll)
	defer tick.Stop()
	for {
		var o order
		w.locked(func() { o = w.order })
		var err error
		if o.remove {
			err = w.remove()
		} else {
			err = w.step(o)
		}
		gone := false
		w.locked(func() {
			w.logChange(w.broken, err)
			w.broken, w.connections = err, w.device.connections
			if gone = o.remove && err == nil && w.order.remove; gone {
				delete(w.agent.workers, string(w.target))
			}
		})
		if gone {
			w.log.Info("removed the iSCSI target")
			return
		}
		select {
		case <-w.bell:
		case <-tick.C:
		}
	}
}

func (w *worker) logChange(old, err error) {
	if err != nil && (old == nil || old.Error() != err.Error()) {
		w.log.Warn("the iSCSI target does not work", "err", err, "hint", redoubt.Hint(err))
	}
}

// note is kept with the target. If it changes, the device has to be attached again.
func (w *worker) note(s *Share) string {
	return w.owner + " " + digest(s.Serial, s.Socket, s.Export, s.WriteThrough)
}

// step keeps the device connected, and starts the next change to the target. It returns what is wrong
// with the device. A failed creation or change is tried again at the daemon's next call.
func (w *worker) step(o order) (err error) {
	if o.share != nil && w.device.path != "" {
		if err = errMustAttach; w.disk.Note == w.note(o.share) {
			err = w.device.keep(o)
		}
		if errors.Is(err, errMustAttach) {
			w.log.Info("attaching the disk again; its initiators have to log in again", "reason", err)
			if err = w.remove(); err != nil {
				return err
			}
		}
	}
	if w.device.path == "" {
		if o.number == w.started {
			return nil
		}
		if err := w.create(o); err != nil {
			w.started = o.number
			w.report(outcome{order: o, err: err})
			return nil
		}
	}
	w.locked(func() { w.connections = w.device.connections }) // before a change can report that the share is ready
	stalled := w.device.stalled(attribute(w.device.path, "stat"), uptime.Now())
	select {
	case <-w.job:
		if stalled != w.loggedOut || !stalled && o.number != w.started {
			w.started, w.loggedOut, w.job = o.number, stalled, make(chan struct{})
			go w.change(o, w.disk, stalled, w.job)
		}
	default:
	}
	if stalled {
		return cmp.Or(err, error(errStalled))
	}
	return err
}

// create records the device's name before it attaches the device, so that an agent that is killed
// leaves nothing that its successor cannot find.
func (w *worker) create(o order) error {
	path, err := freeDevice(o.share.Serial)
	if err != nil {
		return err
	}
	disk := lio.Disk{Device: path, Serial: o.share.Serial, Note: w.note(o.share)}
	if err = w.target.Prepare(disk); err == nil {
		err = w.device.attach(path, o, w.log)
	}
	if err != nil {
		return errors.Join(err, w.target.Remove())
	}
	w.disk = disk
	w.log.Info("attached the disk", "export", o.share.Export, "device", path)
	return nil
}

// change updates the target, or logs its initiators out. It may block while a device stalls.
func (w *worker) change(o order, disk lio.Disk, logOut bool, done chan struct{}) {
	defer w.bell.Ring()
	defer close(done)
	var err error
	switch {
	case logOut:
		err = cmp.Or(w.target.LogOut(), error(errStalled))
	case o.share != nil:
		access := lio.Access{Portal: o.share.Portal, NoCHAP: o.share.NoCHAP, Secrets: map[string]string{}}
		for _, i := range o.share.Initiators {
			access.Secrets[i.Name] = string(i.Secret)
		}
		err = w.target.Serve(disk, access)
	}
	w.report(outcome{o, err, w.target.Sessions()})
	if w.synced, err = disk.SyncReservations(w.synced); err != nil {
		w.log.Warn("cannot sync the SCSI reservations, so a power failure may lose them", "err", err)
	}
}

func (w *worker) report(o outcome) {
	w.locked(func() {
		w.logChange(w.last.err, o.err)
		w.last = o
	})
}

// remove deletes the target and detaches its device.
func (w *worker) remove() error {
	path, forced := w.device.path, make(chan struct{})
	timeout := removeTimeout
	if w.device.lost() {
		timeout = 0
	}
	force := time.AfterFunc(timeout, func() {
		defer close(forced)
		if attached(path) {
			_ = blockdev.DetachForce(path) // It is repeated below.
		}
	})
	<-w.job
	err := w.target.Remove()
	detached := err == nil && attached(path) && blockdev.Detach(path) == nil
	if !force.Stop() {
		<-forced
	}
	if !detached && attached(path) {
		if detachErr := blockdev.DetachForce(path); attached(path) {
			err = errors.Join(err, detachErr)
		}
	}
	if err != nil {
		return err
	}
	w.device.connection.Close()
	w.disk, w.device, w.started, w.loggedOut = lio.Disk{}, device{}, 0, false
	w.report(outcome{})
	return nil
}
