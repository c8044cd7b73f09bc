package move

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// lockedVM is a machine whose record this process has locked.
type lockedVM struct {
	*Host
	record
	name string
	stem string // of the names that a new group may get
	path string // of the record
}

// with locks a machine's record for do.
func (h *Host) with(ctx context.Context, name string, do func(*lockedVM, *libvirt.Domain) error) error {
	d, err := h.find(ctx, name)
	if err != nil {
		return err
	}
	v := &lockedVM{Host: h, name: name, stem: groupStem(d), path: h.recordPath(d)}
	if err := vfs.MakeDir(vfs.OS, h.records, 1); err != nil {
		return err
	}
	lock, err := vfs.OS.(vfs.Locker).Lock(v.path + ".lock")
	if errors.Is(err, redoubt.ErrState) {
		return refusal("wait for the other command, or cancel it with Ctrl-C; redoubt vm status "+shell.Word(name)+" shows its progress", "another command is moving the disks of VM %s", name)
	} else if err != nil {
		return err
	}
	defer lock.Close()
	if v.record, err = readRecord(v.path); err != nil {
		return err
	}
	if d, err = h.find(ctx, name); err != nil { // as the lock's last holder has left it
		return err
	}
	v.Name = name
	if err := v.tieExclusions(ctx, d); err != nil {
		return err
	}
	return do(v, d)
}

func (h *Host) find(ctx context.Context, name string) (*libvirt.Domain, error) {
	d, err := h.hypervisor.Inspect(ctx, name)
	if err != nil && name == h.serverGroup {
		err = &redoubt.Error{Op: "find VM", Object: name, Err: redoubt.NewRemoteError("that is this server, and not one of its VMs", redoubt.ErrNotFound), Hint: "use redoubt server protect or redoubt server release"}
	} else if errors.Is(err, redoubt.ErrNotFound) {
		err = h.notFound(name)
	}
	return d, err
}

func (v *lockedVM) save() error { return vfs.WriteAtomic(vfs.OS, v.path, v.encode()) }

// passed marks a point of the move at which tests can kill it.
func (v *lockedVM) passed(point string) {
	crashpoint.Here("vm." + string(v.Plan.Direction) + "." + point)
}

// passing returns passed as a step.
func (v *lockedVM) passing(point string) step {
	return func(context.Context) error {
		v.passed(point)
		return nil
	}
}

// setMachine tells the daemon which domain the plan's group belongs to, or that it belongs to none.
func (v *lockedVM) setMachine(ctx context.Context, name string) error {
	r := &adminv1.SetMachineRequest{Group: v.Plan.Group, Name: name}
	if name != "" && len(v.Targets) > 0 {
		d, err := v.virt.Inspect(ctx, name)
		if err != nil {
			return err
		}
		r.Excluded = v.Current(d)
	}
	_, err := ask(ctx, v.daemon.SetMachine, r)
	return err
}

func (v *lockedVM) refuse(way direction, is error, hint, format string, args ...any) error {
	return &redoubt.Error{Op: string(way) + " VM", Object: v.name, Err: redoubt.NewRemoteError(fmt.Sprintf(format, args...), is), Hint: hint}
}

// forgetDeletedGroup ends the guard of a machine whose group was deleted without a release.
func (v *lockedVM) forgetDeletedGroup(ctx context.Context) error {
	if p := v.Protection; p != nil && p.ended(ctx, v.daemon) {
		v.Protection = nil
		if err := v.save(); err != nil {
			return err
		}
	}
	v.updateHook(ctx)
	return nil
}

func (v *lockedVM) startedLocally() error {
	return refusal("on the VM's host, finish the move with "+v.Plan.command(v.name)+", or add --cancel to that command", "a disk move of VM %s that was started on its host is unfinished", v.name)
}
