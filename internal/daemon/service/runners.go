package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/addressplan"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/check"
	"github.com/redoubt-dr/redoubt/target/export"
)

// runners answers for the machines at the secondary site.
type runners struct{ target *Target }

// StartMachine starts the machine of one of this node's exports, or moves it.
func (s *runners) StartMachine(ctx context.Context, r *adminv1.StartMachineRequest) (*adminv1.StartMachineResponse, error) {
	p, err := s.target.Dispatcher.Start(ctx, redoubt.GroupID(r.GetGroup()), r.GetExport(), r.GetRunner())
	return &adminv1.StartMachineResponse{Placement: placementInfo(p)}, err
}

// GetPlacement says how far the machine of an export is.
func (s *runners) GetPlacement(ctx context.Context, r *adminv1.GetPlacementRequest) (*adminv1.GetPlacementResponse, error) {
	err := s.target.Node.Barrier(ctx)
	return &adminv1.GetPlacementResponse{Placement: placementInfo(s.target.Dispatcher.Placement(redoubt.GroupID(r.GetGroup()), r.GetExport()))}, err
}

// GetScreenshot returns a machine's screen, as it is or as a check saw it.
func (s *runners) GetScreenshot(ctx context.Context, r *adminv1.GetScreenshotRequest) (*adminv1.GetScreenshotResponse, error) {
	if from, _ := admin.PeerFrom(ctx); from.Role == pki.RoleViewer || from.Role == pki.RoleKeeper {
		return nil, &redoubt.Error{Op: "get a screenshot of", Object: r.GetGroup(), Err: fmt.Errorf("the VM's screen may show protected data, which the role %s may not read: %w", from.Role, redoubt.ErrDenied),
			Hint: "ask an operator for the screenshot"}
	}
	get := s.target.Dispatcher.Screenshot
	if r.GetCheck() != "" {
		get = s.target.Dispatcher.KeptScreenshot
	}
	png, err := get(ctx, redoubt.GroupID(r.GetGroup()), cmp.Or(r.GetCheck(), r.GetExport()))
	return &adminv1.GetScreenshotResponse{Png: png}, err
}

// MapMachines changes what machines get at this site.
func (s *runners) MapMachines(ctx context.Context, r *adminv1.MapMachinesRequest) (*adminv1.MapMachinesResponse, error) {
	if err := mayMap(ctx, r.GetSet()); err != nil {
		return nil, err
	}
	return &adminv1.MapMachinesResponse{}, s.target.Dispatcher.Map(ctx, redoubt.GroupID(r.GetGroup()), r.GetSet(), r.GetUnset())
}

func mayMap(ctx context.Context, set runner.Mapping) error {
	if from, _ := admin.PeerFrom(ctx); !from.Local && set.NamesFiles() {
		return &redoubt.Error{Op: "change the VM mapping", Err: fmt.Errorf("emulator and path mappings select programs and files on the runners, so they cannot be set over the network: %w", redoubt.ErrDenied), Hint: "run the command as root on a node of the secondary site"}
	}
	return nil
}

// ListMachineMappings returns what MapMachines has set.
func (s *runners) ListMachineMappings(ctx context.Context, _ *adminv1.ListMachineMappingsRequest) (*adminv1.ListMachineMappingsResponse, error) {
	all, err := s.target.Dispatcher.Mappings(ctx)
	addresses, unplanned := s.target.machineAddresses("")
	out := &adminv1.ListMachineMappingsResponse{Addresses: addresses}
	for _, m := range all {
		out.Mappings = append(out.Mappings, &adminv1.MachineMapping{Group: string(m.Group), Values: m.Values})
	}
	return out, cmp.Or(err, unplanned)
}

// CheckMachines asks the runners what they lack.
func (s *runners) CheckMachines(ctx context.Context, r *adminv1.CheckMachinesRequest) (*adminv1.CheckMachinesResponse, error) {
	fits, err := s.target.Dispatcher.Check(ctx, redoubt.GroupID(r.GetGroup()))
	addresses, unplanned := s.target.machineAddresses(redoubt.GroupID(r.GetGroup()))
	out := &adminv1.CheckMachinesResponse{Runners: s.target.Dispatcher.Runners(), Addresses: addresses}
	names := s.domainNames()
	for _, f := range fits {
		f.Lacks = append(f.Lacks, names.clashes(f)...)
		out.Fits = append(out.Fits, &adminv1.MachineFit{Group: string(f.Group), Runner: f.Runner, Lacks: f.Lacks, LeftOut: f.LeftOut, CaptureLimits: f.CaptureLimits})
	}
	return out, cmp.Or(err, unplanned)
}

func placementInfo(p *dispatch.Placement) *adminv1.Placement {
	if p == nil {
		return nil
	}
	out := &adminv1.Placement{Export: p.Export, Kind: string(export.KindFailover), Runner: p.Runner, Domain: p.Domain, State: string(p.State),
		Problem: p.Problem, Hint: p.Hint, Proof: string(p.Proof), Network: p.Network, LeftOut: p.LeftOut, Tentative: p.Tentative, Evidence: p.Evidence()}
	if p.Addresses != nil {
		out.Addresses = addressChanges(slices.DeleteFunc(slices.Clone(p.Addresses.Changes), func(c addressplan.Change) bool { return c.Old == c.New }))
	}
	if p.Epoch == 0 {
		out.Kind = string(export.KindTest)
	}
	if p.ReadyAfter != 0 {
		out.ReadyAfter = durationpb.New(p.ReadyAfter)
	}
	return out
}

func bootInfo(b *check.Boot) *adminv1.Boot {
	if b == nil {
		return nil
	}
	out := &adminv1.Boot{Runner: b.Runner, Proof: b.Proof, ScreenshotSha256: b.ScreenshotSHA256}
	if b.Evidence != "" {
		out.Evidence = strings.Split(b.Evidence, "\n")
	}
	if b.ReadySeconds != 0 {
		out.ReadyAfter = seconds(b.ReadySeconds)
	}
	return out
}

// notePlacements adds a group's machines at this site to its status.
func (s *secondary) notePlacements(g *adminv1.Group) {
	for _, p := range s.target.Dispatcher.Placements(redoubt.GroupID(g.Id)) {
		g.Placements = append(g.Placements, placementInfo(p))
		if p.Epoch == 0 {
			continue
		}
		m := &adminv1.Machine{Name: p.Domain, Host: p.Runner, State: string(p.State), Problem: p.Problem, Hint: p.Hint}
		switch p.State {
		case runner.Booting, runner.Ready, runner.Unproven:
			if m.State = states.VMRunning; p.Halted {
				m.State = states.VMStopping
			}
		case runner.Off:
			if !p.Halted {
				m.Problem = "the failed-over VM is powered off on runner " + p.Runner
			}
		case runner.Failed, runner.Crashed:
			m.State, m.Critical = states.VMOff, true
		case runner.Unreachable:
			m.State, m.Critical = states.VMUnknown, true
		}
		if a := p.UnprotectedDisk; a.Problem != "" && m.Critical {
			m.Problem += "; " + a.Problem
		} else if a.Problem != "" {
			m.Problem, m.Hint, m.Critical = a.Problem, "on runner "+p.Runner+": "+a.Hint, true
		}
		g.Machine = m
	}
}

// lostRunner warns for an hour after a VM was taken from a runner that did not respond.
func (s *secondary) lostRunner(id redoubt.GroupID) []health.Reason {
	if p := s.target.Dispatcher.Placement(id, ""); p != nil && p.LostRunner != "" && time.Since(p.LostAt) < time.Hour {
		return []health.Reason{health.RunnerLost.New(p.LostRunner)}
	}
	return nil
}

// unfit is the reason to worry that no runner could start a machine.
func (s *secondary) unfit(id redoubt.GroupID) []health.Reason {
	verdict := s.target.Dispatcher.Unfit(id)
	if verdict.Why == "" || s.target.Dispatcher.Placement(id, "") != nil {
		return nil
	}
	if verdict.Undefined {
		return []health.Reason{health.MachineUndefined.For(id)}
	}
	return []health.Reason{health.MachineUnfit.For(id, verdict.Why)}
}

// domainNames has the name of each protected machine, and the runner that it is mapped to, if any.
type domainNames map[redoubt.GroupID]struct{ name, runner string }

func (s *runners) domainNames() domainNames {
	c, names := s.target.Node.Catalog(), domainNames{}
	for _, g := range c.Groups() {
		machine := home.Reported(c, &adminv1.Group{Id: string(g.ID), Uuid: g.UUID})
		name := machine.GetName()
		named := name != "" && machine.GetHypervisor() == "" // a Proxmox VM gets any free VMID
		if named && g.State != catalog.StateUnprotected && dispatch.IsMachine(g.Disks) {
			m, _ := s.target.Dispatcher.Mapping(g.ID) // its own check tells
			names[g.ID] = struct{ name, runner string }{name, m["runner"]}
		}
	}
	return names
}

// clashes names the machines that may take a machine's name at a runner.
func (n domainNames) clashes(f dispatch.Fit) (out []string) {
	for id, other := range n {
		if mayRunThere := cmp.Or(other.runner, f.Runner) == f.Runner; id != f.Group && other.name == n[f.Group].name && mayRunThere {
			out = append(out, fmt.Sprintf("the VM of group %s is also named %s, and a runner can start only one of them: rename one on its host with virsh domrename, or give each its own runner with redoubt vm map --group GROUP runner=NAME", id, other.name))
		}
	}
	slices.Sort(out)
	return out
}
