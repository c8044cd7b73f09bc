// Vcsim is the simulated vCenter of package vcentertest, which controls it through its standard input
// and output. It exits when its input ends.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"net/url"
	"os"
	"sync"

	"github.com/vmware/govmomi"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vapi/rest"
	_ "github.com/vmware/govmomi/vapi/simulator" // serves tags
	"github.com/vmware/govmomi/vapi/tags"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// A server wraps VMware's simulator. Its own clients bypass the faults.
type server struct {
	service  *simulator.Service
	registry *simulator.Registry
	client   *vim25.Client
	tags     *tags.Manager
	tagIDs   map[vcenter.Tag]string // with an empty name for a category

	mu       sync.Mutex
	faults   vcentertest.Faults
	stats    vcentertest.Stats
	expired  map[string]bool // by cookie
	powerOns map[types.ManagedObjectReference]int
	blocked  map[types.ManagedObjectReference]func(*simulator.Context) // changes that wait for an answer
	hosts    []*simulator.HostSystem
	slow     *slowCreation
}

func main() {
	log.SetOutput(io.Discard) // VMware's simulator logs expected faults.
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "vcsim:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	model := simulator.VPX()
	model.Host, model.ClusterHost, model.Machine, model.OpaqueNetwork = 0, 2, 0, 1
	if err := model.Create(); err != nil {
		return err
	}
	s := &server{
		service: model.Service, registry: model.Map(), tagIDs: map[vcenter.Tag]string{}, stats: vcentertest.Stats{Methods: map[string]int{}},
		expired: map[string]bool{}, powerOns: map[types.ManagedObjectReference]int{}, blocked: map[types.ManagedObjectReference]func(*simulator.Context){},
	}
	s.arrange()
	admin := url.UserPassword("simulator", "simulator")
	s.service.Listen, s.service.RegisterEndpoints = &url.URL{Host: "127.0.0.1:0", User: admin}, true
	s.registry.SessionManager().ValidLogin = func(l *types.Login) bool {
		valid := l.UserName == vcentertest.User && l.Password == vcentertest.Password && !s.current().OtherPassword
		return valid || url.UserPassword(l.UserName, l.Password).String() == admin.String()
	}
	s.registry.Handler = s.intercept
	direct, err := govmomi.NewClient(ctx, s.service.NewServer().URL, false)
	if err != nil {
		return err
	}
	s.tags = tags.NewManager(rest.NewClient(direct.Client))
	if err := s.tags.Login(ctx, admin); err != nil {
		return err
	}
	if s.client, err = vim25.NewClient(ctx, s.service); err != nil {
		return err
	}
	result, err := s.listen()
	if err != nil {
		return err
	}
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		if err := out.Encode(result); err != nil {
			return err
		}
		var command vcentertest.Command
		if err := in.Decode(&command); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if result, err = s.perform(ctx, command); err != nil {
			result.Error = err.Error()
		}
	}
}

func (s *server) perform(ctx context.Context, c vcentertest.Command) (result vcentertest.Result, err error) {
	switch {
	case c.Add != nil:
		for _, spec := range c.Add {
			ref, err := s.add(ctx, spec)
			if err != nil {
				return result, err
			}
			result.Added = append(result.Added, ref)
		}
	case c.List:
		result.VMs = s.list()
	case c.Power != nil:
		err = s.setPower(ctx, *c.Power, c.On)
	case c.Delete != nil:
		err = s.delete(ctx, *c.Delete)
	case c.Faults != nil:
		s.setFaults(*c.Faults)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	result.Stats = s.stats
	result.Stats.Methods = maps.Clone(s.stats.Methods)
	return result, err
}

func (s *server) current() vcentertest.Faults {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faults
}

func (s *server) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *server) setFaults(faults vcentertest.Faults) {
	if faults.Disconnected != s.current().Disconnected {
		s.eachVM(func(vm *simulator.VirtualMachine) {
			vm.Runtime.ConnectionState, vm.Runtime.PowerState = types.VirtualMachineConnectionStateConnected, vm.Summary.Runtime.PowerState
			if faults.Disconnected {
				vm.Runtime.ConnectionState, vm.Runtime.PowerState = types.VirtualMachineConnectionStateDisconnected, types.VirtualMachinePowerStatePoweredOff
			}
		})
	}
	s.registry.WithLock(&simulator.Context{Map: s.registry}, s.hosts[1], func() { s.hosts[1].Runtime.InMaintenanceMode = faults.NoHost })
	s.update(func() { s.faults, s.stats = faults, vcentertest.Stats{Methods: map[string]int{}} })
}
