package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
	"github.com/redoubt-dr/redoubt/internal/server/rescueimage"
	"github.com/redoubt-dr/redoubt/internal/server/vmfailback"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/target/export"
)

const (
	// rescueTokenLife covers the build, the upload and the boot of an image.
	rescueTokenLife = 2 * time.Hour
	// imageSpace is what the build of one image may need.
	imageSpace = 500 << 20
)

// vmSite implements vmfailback.Site, through the same calls that operators make.
type vmSite struct {
	failovers *failovers
	status    *status
	router    *router
	target    *Target
	driver    *vmfailback.Driver
}

func newVMSite(s *Service) *vmSite {
	v := &vmSite{failovers: s.failovers, status: s.status, router: s.router, target: s.router.target}
	v.driver = vmfailback.NewDriver(redoubt.NodeID(s.status.node.Name), &vmfailback.CatalogStore{Cluster: v.target.Node}, v, s.status.node.Logger)
	return v
}

// RunVMFailbacks performs failbacks through vCenter until ctx is done. It is for nodes.
func (s *Service) RunVMFailbacks(ctx context.Context) {
	v := s.failovers.vms
	if err := os.RemoveAll(v.imageDir()); err != nil { // A crash may have left images there.
		v.status.node.Logger.Warn("cannot delete old rescue images", "error", err)
	}
	v.driver.Run(ctx)
}

func (v *vmSite) Attempt(ctx context.Context, j *vmfailback.Job, step func(context.Context) error) error {
	ctx = admin.Accepting(ctx, j.Accepted...)
	return withQuorum(admin.OnBehalfOf(ctx, j.By), v.target.Node, "fail back", string(j.Group), step)
}

func (v *vmSite) Alive(id redoubt.NodeID) bool { return v.target.Node.Alive(id) }

func (v *vmSite) Group(ctx context.Context, id redoubt.GroupID) (vmfailback.Group, error) {
	err := v.target.Node.Barrier(ctx)
	return v.state(v.group(id)), err
}

func (v *vmSite) group(id redoubt.GroupID) catalog.Group {
	g, _ := v.target.Node.Catalog().Group(id)
	return g
}

func (v *vmSite) state(g catalog.Group) vmfailback.Group {
	c := v.target.Node.Catalog()
	j, _ := c.Job(g.ID, 0)
	out := vmfailback.Group{UUID: g.UUID, Epoch: g.Epoch, Switching: j.Kind == catalog.JobFailback && (j.Running() || j.State == catalog.JobCancelling),
		Committed: g.State == catalog.StateFailedOver || g.State == catalog.StateReverseReplicating}
	if states.Writer(g.Writer).IsNode() {
		out.Failover = export.ServingOf(c, g).First
	}
	return out
}

func (v *vmSite) ProductionOn(vm vcenter.Ref, except redoubt.GroupID) (redoubt.GroupID, error) {
	return v.target.Guests.ProductionOn(vm, except)
}

func (v *vmSite) VCenter(ctx context.Context, id redoubt.GroupID) vmfailback.VCenter {
	return v.target.Guests.Client(id, caller(ctx))
}

// creationKey marks a new VM. It is the same for each attempt after one failover.
func creationKey(groupUUID string, failover redoubt.Epoch) string {
	return fmt.Sprint(groupUUID, "-", failover)
}

func (v *vmSite) CreateVM(ctx context.Context, j *vmfailback.Job) (vcenter.Ref, error) {
	record, err := v.target.Guests.VM(j.Group)
	if record == nil || record.Hardware == nil {
		return vcenter.Ref{}, cmp.Or(err, fmt.Errorf("the site no longer has a record of VM %s: %w", j.VMName, redoubt.ErrState))
	}
	vm, _, err := v.target.Guests.Client(j.Group, caller(ctx)).Create(ctx, *record.Hardware, creationKey(j.GroupUUID, j.Failover))
	if err == nil {
		err = v.target.Guests.Replace(ctx, j.Group, vm)
	}
	return vm, err
}

// audit records a call that the job has made for its author.
func (v *vmSite) audit(ctx context.Context, method string, request any, err error) {
	if err == nil {
		e := action(ctx, method, request)
		e.Outcome = events.OK
		v.status.node.Events.Record(e)
	}
}

// CreateToken creates a single-use rescue token. It checks no rights, because every role that may start
// a failback may also create such a token without approval.
func (v *vmSite) CreateToken(ctx context.Context, id redoubt.GroupID) (token, tokenID string, _ error) {
	host := v.group(id).Source
	t, grant, err := v.target.Registrar.CreateToken(ctx, enrol.Grant{Role: enrol.RoleRescue, Name: host, Uses: 1, By: caller(ctx)}, rescueTokenLife)
	if v.audit(ctx, "CreateToken", &adminv1.CreateTokenRequest{Role: string(enrol.RoleRescue), Name: host}, err); err != nil {
		return "", "", err
	}
	return t.String(), grant.ID(), nil
}

func (v *vmSite) DeleteToken(ctx context.Context, id string) error {
	err := v.target.Registrar.DeleteToken(ctx, id)
	if v.audit(ctx, "DeleteToken", &adminv1.DeleteTokenRequest{Id: id}, err); errors.Is(err, redoubt.ErrNotFound) {
		return nil
	}
	return err
}

func (v *vmSite) Networks(ctx context.Context, j *vmfailback.Job) ([]config.Network, error) {
	home, inUse, err := v.target.Dispatcher.HomeAddresses(ctx, j.Group)
	if err != nil && j.Address == "" && !errors.Is(err, vm.ErrNoDefinition) {
		return nil, err
	}
	known, _ := netip.ParseAddrPort(v.group(j.Group).SourceAddr) // It may be a name.
	return vmfailback.Networks(j.Address, home, inUse, known.Addr())
}

func (v *vmSite) imageDir() string {
	return filepath.Join(v.status.node.Config.DataDir, "rescue-images")
}

func (v *vmSite) imageSpec(id redoubt.GroupID) (rescueimage.Spec, error) {
	self, err := os.Executable()
	record, _ := v.target.Guests.VM(id) // The calls to vCenter report a problem with the match.
	secureBoot := record != nil && record.Hardware != nil && record.Hardware.SecureBoot
	return rescueimage.Spec{Root: v.rescueRoot(), Daemon: self, TempDir: v.imageDir(), SecureBoot: secureBoot}, err
}

// imageError names the node, and replaces the advice that is meant for the command.
func (v *vmSite) imageError(err error) error {
	if err == nil {
		return nil
	}
	out := &redoubt.Error{Op: "prepare the failback on node", Object: v.status.node.Name, Err: err}
	if errors.Is(err, rescueimage.ErrKernel) {
		out.Hint = "install a kernel package on that node, or set target.rescue_root to a directory with one boot/vmlinuz-VERSION and its lib/modules that redoubtd can read; " +
			"a systemd unit with ProtectKernelModules=yes hides the system's modules"
	}
	return out
}

func (v *vmSite) checkImage(ctx context.Context, id redoubt.GroupID) error {
	spec, err := v.imageSpec(id)
	if err == nil {
		err = rescueimage.Check(ctx, spec)
	}
	if err == nil {
		err = v.checkRevocation(ctx, id)
	}
	dir := v.status.node.Config.DataDir
	if free, _, unknown := vfs.Space(dir); err == nil && unknown == nil && free < imageSpace {
		err = &redoubt.Error{Op: "build the rescue image", Err: fmt.Errorf("%s has %s free, and the build needs %s: %w", dir, admin.FormatSize(free), admin.FormatSize(imageSpace), redoubt.ErrState),
			Hint: "free some disk space on that node"}
	}
	return v.imageError(err)
}

func (v *vmSite) BuildImage(ctx context.Context, id redoubt.GroupID, token string, networks []config.Network) (file string, remove func(), _ error) {
	if err := v.checkImage(ctx, id); err != nil {
		return "", nil, err
	}
	spec, err := v.imageSpec(id)
	if err := cmp.Or(err, os.MkdirAll(spec.TempDir, 0o700)); err != nil {
		return "", nil, v.imageError(err)
	}
	spec.Options = rescue.Options{Built: time.Now(), Token: token, Group: string(id), Yes: true, Managed: true, Networks: networks}
	f, err := os.CreateTemp(spec.TempDir, "*.iso")
	if err != nil {
		return "", nil, v.imageError(err)
	}
	remove = func() { os.Remove(f.Name()) }
	_, err = rescueimage.Build(ctx, f, spec)
	if err = errors.Join(err, f.Close()); err != nil {
		remove()
	}
	return f.Name(), remove, v.imageError(err)
}

func (v *vmSite) ServerState(ctx context.Context, id redoubt.GroupID) string {
	ctx, cancel := context.WithTimeout(ctx, rescueWait)
	defer cancel()
	return v.failovers.machineAtHost(ctx, id).GetState()
}

func (v *vmSite) Commit(ctx context.Context, id redoubt.GroupID) error {
	request := &adminv1.CommitFailoverRequest{Group: string(id)}
	_, err := ask(ctx, v.router, "CommitFailover", request, v.failovers.CommitFailover)
	v.audit(ctx, "CommitFailover", request, err)
	return err
}

func (v *vmSite) StartReplication(ctx context.Context, id redoubt.GroupID) error {
	ctx = admin.Accepting(ctx, admin.KindWrites) // The job began only if the disks may be overwritten, or are new.
	_, err := ask(ctx, v.router, "ReverseReplicate", &adminv1.ReverseReplicateRequest{Group: string(id)}, v.failovers.ReverseReplicate)
	return err
}

func (v *vmSite) InSync(ctx context.Context, id redoubt.GroupID) (bool, error) {
	if err := v.target.Node.Barrier(ctx); err != nil {
		return false, err
	}
	st, err := v.status.GetStatus(ctx, &adminv1.GetStatusRequest{Group: string(id)})
	if len(st.GetGroups()) == 0 {
		return false, cmp.Or(err, noGroup(id))
	}
	return admin.ReverseInSync(st.Groups[len(st.Groups)-1], false)
}

func (v *vmSite) Failback(ctx context.Context, j *vmfailback.Job) ([]string, error) {
	r, err := ask(ctx, v.router, "Failback", &adminv1.FailbackRequest{Group: string(j.Group), NoMachine: j.NoMachine, Force: j.Force}, v.failovers.Failback)
	return r.GetWarnings(), err
}
