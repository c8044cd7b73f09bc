package runner

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/vm/hypervisor"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// Between two hellos: with machines, or until the site has answered; else.
const (
	helloBusy = 2 * time.Second
	helloIdle = time.Minute
)

// announceTimeout limits how long an unreachable site delays the stop of the daemon.
const announceTimeout = 5 * time.Second

// Options are what a Runner needs; all are required.
type Options struct {
	Hypervisor hypervisor.Hypervisor
	Dir        string // for the files of machines, which QEMU reads; made when first needed
	RunDir     string // for sockets
	TPMDir     string
	Admit      func(socket string) error // lets QEMU connect
	Dial       func(ctx context.Context, node string) (net.Conn, error)
	Site       rpc.CallFunc
	Advertise  string
	Boot       string // changes when this host starts
	Optional   bool   // without a hypervisor the site does not hear of it
	Logger     *slog.Logger
	Now        func() time.Time
}

// Runner has the machines that are placed on this host. Its methods may be called concurrently.
type Runner struct {
	o          Options
	backend    backend
	libvirt    *libvirt.Conn // nil on Proxmox
	machines   sync.Map      // *machine, by Order.ID
	networks   sync.Mutex
	complaints complaint.Causes
	probes     probes
}

var idForm = regexp.MustCompile(`^[A-Z2-7]{16}$`)

// Open serves their disks again to the machines of an earlier life.
func Open(o Options) *Runner {
	r := &Runner{o: o}
	if conn, ok := o.Hypervisor.(*proxmox.Conn); ok {
		r.backend = &proxmoxBackend{r: r, conn: conn, volumes: volumeDir}
	} else {
		r.libvirt, _ = o.Hypervisor.(*libvirt.Conn)
		r.backend = libvirtBackend{r, r.libvirt}
	}
	folders, _ := os.ReadDir(o.Dir) // Fit says what is wrong with it
	for _, f := range folders {
		if !idForm.MatchString(f.Name()) {
			continue
		}
		var rec record
		b, err := os.ReadFile(filepath.Join(r.dir(f.Name()), recordFile))
		if err == nil {
			rec, err = decodeRecord(b)
		} else if errors.Is(err, fs.ErrNotExist) && os.Remove(r.dir(f.Name())) == nil {
			continue // empty: it was about to be defined
		}
		rec.ID = f.Name()
		if m := r.hold(rec); err == nil {
			err = m.serveDisks()
		} else {
			m.broken = &redoubt.Error{Op: "read the VM's record in", Object: r.dir(m.id), Err: err,
				Hint: "on the runner, remove the VM with virsh destroy and virsh undefine (on Proxmox, qm stop and qm destroy), delete that directory and restart redoubtd; the VM is then started again"}
			err = m.broken
		}
		r.complain(context.Background(), "cannot serve the disks of a VM on this runner", err)
	}
	return r
}

// hold returns the machine of a record, which it takes unless there is one.
func (r *Runner) hold(rec record) *machine {
	m := &machine{r: r, virt: r.o.Hypervisor, id: rec.ID, group: rec.Group, network: rec.Network, record: rec}
	m.router.follow(rec.Order)
	held, _ := r.machines.LoadOrStore(m.id, m)
	return held.(*machine)
}

func (r *Runner) all() (out []*machine) {
	for _, m := range r.machines.Range {
		out = append(out, m.(*machine))
	}
	return out
}

func (r *Runner) dir(id string) string    { return filepath.Join(r.o.Dir, id) }
func (r *Runner) socket(id string) string { return filepath.Join(r.o.RunDir, "vm@"+id+".sock") }

// makeDir makes a folder that QEMU can pass through; libvirt gives it the files.
func makeDir(dir string) error {
	if err := vfs.MakeDir(vfs.OS, dir, 1); err != nil {
		return err
	}
	return os.Chmod(dir, 0o711)
}

// Serve has s answer master targets.
func (r *Runner) Serve(s *rpc.Server) {
	handle(r, s, MethodFit, r.Fit)
	handle(r, s, MethodRun, r.runOrder)
	handle(r, s, MethodRemove, func(ctx context.Context, id string) (any, error) { return nil, r.remove(ctx, id) })
	handle(r, s, MethodLook, on(r, (*machine).look))
	handle(r, s, MethodShutdown, on(r, (*machine).shutdown))
	handle(r, s, MethodCollect, on(r, (*machine).collect))
	handle(r, s, MethodFiles, on(r, (*machine).newAddressFiles))
	handle(r, s, MethodScreenshot, on(r, (*machine).screenshot))
}

// handle answers members of the site alone: a node that was removed keeps its certificate.
func handle[Q, A any](r *Runner, s *rpc.Server, method string, do func(context.Context, Q) (A, error)) {
	rpc.HandleJSON(s, method, func(ctx context.Context, peer pki.Identity, question Q) (none A, _ error) {
		if err := r.o.Site(ctx, MethodMember, peer.Name, new(any)); err != nil {
			return none, err
		}
		return do(ctx, question)
	})
}

// on makes a handler of a machine's method. A machine that is not here is one that never ran.
func on[A any](r *Runner, do func(*machine, context.Context) (A, error)) func(context.Context, string) (A, error) {
	return func(ctx context.Context, id string) (none A, _ error) {
		m := &machine{}
		if held, ok := r.machines.Load(id); ok {
			m = held.(*machine)
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.broken != nil {
			return none, m.broken
		}
		return do(m, ctx)
	}
}

func (r *Runner) runOrder(ctx context.Context, o Order) (Report, error) {
	if !idForm.MatchString(o.ID) {
		return Report{}, &redoubt.Error{Op: "run the VM with the ID", Object: o.ID, Err: redoubt.ErrInvalid}
	}
	m := r.hold(record{Order: o})
	// This comes before the lock, whose holder may be waiting for a QEMU that waits for its disks.
	if !m.router.follow(o) {
		return Report{}, &redoubt.Error{Op: "run a VM on the disks of node", Object: o.Node, Err: redoubt.ErrFenced}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken != nil {
		return m.report(Failed, m.broken), nil
	}
	return m.runOrder(ctx, o)
}

func (r *Runner) remove(ctx context.Context, id string) error {
	if m, ok := r.machines.Load(id); ok {
		return m.(*machine).remove(ctx)
	}
	return nil
}

// Run tells the site of this runner, and removes the machines that are over, until ctx is done.
func (r *Runner) Run(ctx context.Context) {
	defer r.announceStop(ctx)
	began, heard := r.o.Now(), time.Time{}
	for pause := time.Duration(0); uptime.Sleep(ctx, pause) == nil; pause = min(2*pause+helloBusy/16, helloBusy) {
		hello := Hello{Addr: r.o.Advertise, StaysUp: true}
		for _, m := range r.all() {
			hello.Holds = append(hello.Holds, m.id)
		}
		unused := r.o.Optional && len(hello.Holds) == 0
		noNews := len(hello.Holds) == 0 && r.o.Now().Sub(heard) < helloIdle
		if noNews || unused && !r.o.Hypervisor.Present() {
			continue
		}
		var over []string
		if err := r.o.Site(ctx, MethodHello, hello, &over); err == nil {
			heard = r.o.Now()
		} else if !unused && r.o.Now().Sub(began) > helloIdle {
			r.complain(ctx, "cannot register this runner with the secondary site", err)
		}
		for _, id := range over {
			r.complain(ctx, "cannot remove a VM whose failover or test has ended", r.remove(ctx, id))
		}
	}
}

// announceStop tells the site that the daemon is stopping on purpose, and that its VMs keep running.
func (r *Runner) announceStop(ctx context.Context) {
	if len(r.all()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceTimeout)
	defer cancel()
	if err := r.o.Site(ctx, MethodHello, Hello{Addr: r.o.Advertise}, new([]string)); err != nil {
		r.o.Logger.Warn("cannot tell the secondary site that this runner is stopping; its VMs may be restarted on other runners", "err", err)
	}
}

// Close ends the tunnels. Machines run on, and wait for their disks.
func (r *Runner) Close() error {
	for _, m := range r.all() {
		m.mu.Lock()
		if m.hangUp != nil {
			m.hangUp()
		}
		m.mu.Unlock()
	}
	return nil
}

func (r *Runner) complain(ctx context.Context, what string, err error) {
	if err != nil && ctx.Err() == nil {
		r.complaints.Warn(r.o.Logger, r.o.Now(), what+err.Error(), what, "err", err, "hint", redoubt.Hint(err))
	}
}
