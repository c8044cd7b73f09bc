package vsphere

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/property"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// A need is a datastore or a network that the host of a new VM must have.
type need struct {
	object reference
	name   string
}

// chooseHost returns the host with the most free memory among those of a pool that can run the VM. A
// cluster without DRS does not choose one itself. If the user may not see the hosts, the result is nil.
func (s *session) chooseHost(ctx context.Context, pool reference, needs []need) (*object.HostSystem, error) {
	hosts, err := s.hostsOf(ctx, pool)
	if denied(err) && !s.passing(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	slices.SortStableFunc(hosts, func(a, b mo.HostSystem) int { return cmp.Compare(freeMemory(b), freeMemory(a)) })
	var reasons []string
	for _, host := range hosts {
		reason := unsuitable(host, needs)
		if reason == "" {
			return object.NewHostSystem(s.client, host.Self), nil
		}
		reasons = append(reasons, host.Name+" "+reason)
	}
	return nil, fail(vcenter.ErrRefused, "make a host of the VM's cluster available, with the VM's datastores and networks",
		"no host can run the VM: %s", cmp.Or(strings.Join(reasons, ", "), "its cluster is empty"))
}

func (s *session) hostsOf(ctx context.Context, ref reference) (hosts []mo.HostSystem, err error) {
	var pool mo.ResourcePool
	if err := s.get(ctx, ref, &pool, "owner"); err != nil {
		return nil, err
	}
	var owner mo.ComputeResource
	if err := s.get(ctx, pool.Owner, &owner, "host"); err != nil || len(owner.Host) == 0 {
		return nil, err
	}
	err = property.DefaultCollector(s.client).Retrieve(ctx, owner.Host, []string{
		"name", "datastore", "network", "runtime.connectionState", "runtime.inMaintenanceMode", "summary.hardware", "summary.quickStats",
	}, &hosts)
	return hosts, err
}

func freeMemory(host mo.HostSystem) int64 {
	return valueOf(host.Summary.Hardware).MemorySize - int64(host.Summary.QuickStats.OverallMemoryUsage)<<20
}

// unsuitable returns why a host cannot run the VM, or "".
func unsuitable(host mo.HostSystem, needs []need) string {
	switch {
	case host.Runtime.ConnectionState != types.HostSystemConnectionStateConnected:
		return "is not connected"
	case host.Runtime.InMaintenanceMode:
		return "is in maintenance mode"
	}
	for _, n := range needs {
		if !slices.Contains(host.Datastore, n.object) && !slices.Contains(host.Network, n.object) {
			return "lacks the " + n.name
		}
	}
	return ""
}
