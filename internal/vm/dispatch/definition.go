package dispatch

import (
	"context"
	"net/netip"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

type readerAt func(p []byte, off uint64) error

func (f readerAt) ReadAt(p []byte, off int64) (int, error) { return len(p), f(p, uint64(off)) }

func definitionOf(in *export.Instance) (*vm.Definition, error) {
	v, ok := in.Volume(vm.DefinitionDisk)
	if !ok {
		return nil, vm.ErrNoDefinition
	}
	return vm.Read(vm.OnVolume(v))
}

func (d *Dispatcher) newestDefinition(ctx context.Context, id redoubt.GroupID) (*vm.Definition, error) {
	point, _, err := d.o.Store.History().Resolve(ctx, id, timeline.PointSpec{})
	if err != nil {
		return nil, err
	}
	disks := d.catalog.DisksAt(id, point)
	i := slices.IndexFunc(disks, holdsDefinition)
	if i < 0 {
		return nil, vm.ErrNoDefinition
	}
	v, err := d.o.Store.View(ctx, id, point)
	if err != nil {
		return nil, err
	}
	defer func() { _ = v.Close() }()
	return vm.Read(readerAt(func(p []byte, off uint64) error { return v.ReadAt(disks[i].ID, p, off) }))
}

// HomeAddresses returns the static addresses that a machine has at home, and all addresses that its
// copy may be using. It returns those that it knows even with an error.
func (d *Dispatcher) HomeAddresses(ctx context.Context, id redoubt.GroupID) (home readdress.Facts, inUse []netip.Addr, _ error) {
	inUse = d.Placement(id, "").presentAddresses()
	def, err := d.newestDefinition(ctx, id)
	if err != nil || def.Observed == nil {
		return home, inUse, err
	}
	if home = def.Observed.Addresses.Bounded(); !d.readdressed(id) {
		for _, p := range home.Addresses {
			inUse = append(inUse, p.Addr())
		}
	}
	return home, inUse, nil
}

// presentAddresses returns the addresses that the rules give a copy, and those that it has reported. p may be nil.
func (p *Placement) presentAddresses() (list []netip.Addr) {
	if p == nil {
		return nil
	}
	for _, c := range p.Addresses.Addresses() {
		list = append(list, c.New.Addr())
	}
	if p.Guest != nil {
		for _, text := range p.Guest.Addresses {
			if a, err := netip.ParsePrefix(text); err == nil {
				list = append(list, a.Addr())
			}
		}
	}
	return list
}

// collect writes the firmware variables and the TPM that a machine has at its runner into
// its definition, with which they go home.
func (d *Dispatcher) collect(ctx context.Context, p *Placement, in *export.Instance) error {
	state, err := call[vm.State](ctx, d, p.Runner, runner.MethodCollect, p.ID)
	if err != nil || state.Equal(vm.State{}) {
		return err
	}
	return d.redefine(ctx, in, func(def *vm.Definition) {
		if len(state.NVRAM) > 0 {
			def.NVRAM = state.NVRAM
		}
		if len(state.TPM) > 0 {
			def.TPM = state.TPM
		}
	})
}

// salvage is collect for a machine that is about to be removed from a runner, which may be lost.
func (d *Dispatcher) salvage(ctx context.Context, p *Placement, in *export.Instance) {
	brief, cancel := context.WithTimeout(ctx, 3*slowPoll)
	defer cancel()
	d.complain(ctx, p.Group, d.collect(brief, p, in))
}

// redefine changes the definition on an export, durably.
func (d *Dispatcher) redefine(ctx context.Context, in *export.Instance, change func(*vm.Definition)) error {
	d.redefining.Lock()
	defer d.redefining.Unlock()
	def, err := definitionOf(in)
	if err != nil {
		return err
	}
	change(def)
	v, _ := in.Volume(vm.DefinitionDisk)
	if err := vm.Write(vm.OnVolume(v), def); err != nil {
		return err
	}
	return v.Flush(ctx)
}
