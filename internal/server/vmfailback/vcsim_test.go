package vmfailback

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// A simulatedVCenter has the real redoubt-vcenter and VMware's simulator, with the VM of srv.
type simulatedVCenter struct {
	*vcentertest.Simulator
	client   vcenter.Client
	hardware vcenter.Hardware
	image    string
}

func serverSpec() vcentertest.Spec {
	return vcentertest.Spec{Name: "srv", BIOSUUID: "4210aabb-ccdd-eeff-0011-223344556677", MACs: []string{"00:50:56:00:00:01"}, DiskBytes: []int64{1 << 20}, Drive: true}
}

func newSimulatedVCenter(t *testing.T) *simulatedVCenter {
	v := &simulatedVCenter{Simulator: vcentertest.Start(t), image: filepath.Join(t.TempDir(), "rescue.iso")}
	v.client = v.Client()
	d, err := v.client.Describe(t.Context(), v.AddVM(serverSpec()))
	if err != nil {
		t.Fatal(err)
	}
	v.hardware = d.Hardware
	return v
}

// A vcsimSite is a world whose guest follows the VM in the simulator. Simulated time stands still
// while redoubt-vcenter runs.
type vcsimSite struct {
	*world
	sim      *simulatedVCenter
	powerOns int
	failed   error // the last error of an operation
}

func (s *vcsimSite) VCenter(context.Context, redoubt.GroupID) VCenter { return s }

// around tells the simulator if the guest has powered off, runs an operation, and tells the guest its effect.
func (s *vcsimSite) around(operation func() ([]vcenter.Change, error)) ([]vcenter.Change, error) {
	var off bool
	s.with(func(g *guest) { off = g.runs == "" })
	if vm, ok := s.sim.VM(s.sim.hardware.BIOSUUID); ok && off {
		s.sim.SetPower(vm.Ref, false)
	}
	changes, err := operation()
	vm, _ := s.sim.VM(s.sim.hardware.BIOSUUID)
	token, _ := os.ReadFile(vm.Image)      // The installation image is empty.
	booted := time.Now().Add(-time.Minute) // Each minute of waiting would cost another call.
	s.with(func(g *guest) {
		switch {
		case vm.Power != vcenter.PoweredOn:
			g.runs = ""
		case vm.PowerOns == s.powerOns:
		case len(token) > 0:
			g.runs, g.image, g.started, g.joined, g.offAt = "rescue", string(token), booted, false, time.Time{}
		default:
			if g.runs, g.started = "server", booted; !g.atHome() {
				s.t.Error("the VM was started while production is elsewhere")
			}
		}
		s.powerOns, s.failed = vm.PowerOns, cmp.Or(err, s.failed)
	})
	return changes, err
}

func (s *vcsimSite) CreateVM(ctx context.Context, _ *Job) (vcenter.Ref, error) {
	vm, _, err := s.sim.client.Create(ctx, s.sim.hardware, "key")
	return vm, err
}

func (s *vcsimSite) Describe(ctx context.Context, vm vcenter.Ref) (d vcenter.Description, err error) {
	_, err = s.around(func() (_ []vcenter.Change, err error) {
		d, err = s.sim.client.Describe(ctx, vm)
		return nil, err
	})
	return d, err
}

func (s *vcsimSite) PowerOff(ctx context.Context, vm vcenter.Ref) ([]vcenter.Change, error) {
	return s.around(func() ([]vcenter.Change, error) { return s.sim.client.PowerOff(ctx, vm) })
}

func (s *vcsimSite) PowerOn(ctx context.Context, vm vcenter.Ref) ([]vcenter.Change, error) {
	return s.around(func() ([]vcenter.Change, error) { return s.sim.client.PowerOn(ctx, vm) })
}

func (s *vcsimSite) BootImage(ctx context.Context, vm vcenter.Ref, token string) ([]vcenter.Change, error) {
	if err := os.WriteFile(s.sim.image, []byte(token), 0o600); err != nil {
		return nil, err
	}
	return s.around(func() ([]vcenter.Change, error) { return s.sim.client.BootImage(ctx, vm, s.sim.image) })
}

func (s *vcsimSite) RestoreBoot(ctx context.Context, vm vcenter.Ref, saved vcenter.Boot) ([]vcenter.Change, error) {
	return s.around(func() ([]vcenter.Change, error) { return s.sim.client.RestoreBoot(ctx, vm, saved) })
}

// failBack runs a job that begins with the given step, and requires that it ends with either the copy or
// the server running. For StepBoot, the VM exists and still runs.
func (v *simulatedVCenter) failBack(t *testing.T, first Step, faults vcentertest.Faults) (j *Job, calls []string) {
	v.SetFaults(vcentertest.Faults{})
	for _, vm := range v.VMs() {
		v.DeleteVM(vm.Ref)
	}
	simulate(t, func(w *world) {
		job, site := Job{Group: "srv", GroupUUID: "srv", Failover: 2, Step: first, VMName: "vm"}, &vcsimSite{world: w, sim: v}
		if first == StepBoot {
			spec := serverSpec()
			spec.On = true
			job.VM, site.powerOns, w.guests["srv"].runs = v.AddVM(spec), 1, "server"
		}
		faults.QuickTasks = true
		v.SetFaults(faults)
		d := NewDriver("t1", w, site, slog.New(slog.DiscardHandler))
		var running sync.WaitGroup
		running.Go(func() { d.Run(w.t.Context()) })
		w.t.Cleanup(running.Wait)
		w.must(d.Start(w.t.Context(), job))
		j, calls = w.awaitStep(Finished), v.Stats().Calls
		vms := v.VMs()
		w.with(func(g *guest) {
			if faults.FailAt == 0 && site.failed != nil { // A retry would hide it.
				w.t.Errorf("an operation has failed by itself: %v", site.failed)
			}
			copyRuns, vmRuns := !g.atHome(), len(vms) > 0 && vms[0].Power == vcenter.PoweredOn
			if copyRuns == vmRuns || vmRuns && g.runs != "server" || len(vms) > 1 {
				w.t.Errorf("%+v: the copy runs: %v, the VM runs %q, and there are %d VMs: %v", faults, copyRuns, g.runs, len(vms), j.Outcome())
			}
		})
	})
	return j, calls
}

// injectErrors runs one job for each failure at each chosen call of a job without errors.
func injectErrors(t *testing.T, first Step, choose func(calls []string, n int) []vcentertest.Faults) {
	v := newSimulatedVCenter(t)
	j, calls := v.failBack(t, first, vcentertest.Faults{})
	if j.Outcome() != nil || !slices.Contains(calls, "ReconfigVM_Task") {
		t.Fatalf("without an error: %v after %v", j.Outcome(), calls)
	}
	jobs := 0
	for n, call := range calls {
		for _, f := range choose(calls, n) {
			jobs++
			f.FailAt = n + 1
			j, made := v.failBack(t, first, f)
			if len(made) <= n || made[n] != call {
				t.Fatalf("call %d is not %s: %v", n+1, call, made)
			}
			if j.Outcome() != nil {
				t.Errorf("%s at call %d, %s (after its effect: %v): %v", f.Failure, n+1, call, f.FailAfter, j.Outcome())
			}
		}
	}
	t.Logf("%d calls, %d jobs", len(calls), jobs)
}

func changesSomething(call string) bool { return call == "PUT" || strings.HasSuffix(call, "_Task") }

// passingErrors returns both errors before the call, and also after it if it has an effect.
func passingErrors(call string) []vcentertest.Faults {
	faults := []vcentertest.Faults{{Failure: vcentertest.BadGateway}, {Failure: vcentertest.TaskInProgress}}
	if call == "PUT" { // An upload is not a SOAP call.
		faults = faults[:1]
	}
	if changesSomething(call) {
		for _, f := range slices.Clone(faults) {
			faults = append(faults, vcentertest.Faults{Failure: f.Failure, FailAfter: true})
		}
	}
	return faults
}

func TestFailbackSurvivesAnErrorAtEachCall(t *testing.T) {
	for _, first := range []Step{StepBoot, StepCreate} {
		injectErrors(t, first, func(calls []string, n int) []vcentertest.Faults {
			if first == StepCreate && n > slices.Index(calls, "Logout") && !changesSomething(calls[n]) {
				return nil // The other job has made the same call.
			}
			faults := passingErrors(calls[n])
			if changesSomething(calls[n]) && n > slices.Index(calls, "PowerOnVM_Task") { // Once production has moved, any error is retried.
				faults = append(faults, vcentertest.Faults{Failure: vcentertest.SystemError})
			}
			return faults
		})
	}
}

// This is the part of TestFailbackSurvivesAnErrorAtEachCall that is cheap enough for every run.
func TestFailbackSurvivesAnErrorAtEachChange(t *testing.T) {
	injectErrors(t, StepCreate, func(calls []string, n int) []vcentertest.Faults {
		if !changesSomething(calls[n]) {
			return nil
		}
		faults := []vcentertest.Faults{{Failure: vcentertest.BadGateway, FailAfter: true}}
		if calls[n] != "PUT" {
			faults = append(faults, vcentertest.Faults{Failure: vcentertest.TaskInProgress})
		}
		return faults
	})
}

func TestPreviousCDDoesNotKeepTheServerOff(t *testing.T) {
	v := newSimulatedVCenter(t)
	for _, f := range []vcentertest.Faults{{NoBrowse: true}, {NoMedium: true}} {
		j, _ := v.failBack(t, StepBoot, f)
		if warnings := fmt.Sprint(j.Warnings); j.Outcome() != nil || !strings.Contains(warnings, "install.iso") || v.VMs()[0].Image != "" {
			t.Errorf("%+v: the job has ended with %v and the warnings %s", f, j.Outcome(), warnings)
		}
	}
}
