// Package vcentertest runs VMware's vCenter simulator on loopback for tests. The simulator is a
// separate process, so that test binaries do not link govmomi.
//
// Beyond what VMware's simulator does, it enforces privileges, and imitates the rules of vSphere that
// the documentation and other projects describe: a running guest locks the door of its CD drive, a
// drive cannot be removed from a running VM, an image in use cannot be deleted, a VM does not start
// with a missing image, only an entry without a type clears the boot order, and a new VM needs a host.
package vcentertest

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// Programs returns a folder that holds redoubt-vcenter, which it builds if necessary. A daemon under
// test needs the folder in its PATH.
func Programs(t testing.TB) string {
	t.Helper()
	dir, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// build uses one folder for all test processes. The go command leaves alone what is up to date.
var build = sync.OnceValues(func() (string, error) {
	dir := filepath.Join(os.Getenv("REDOUBT_TEST_PROGRAMS"), "vcenter")
	if !filepath.IsAbs(dir) {
		module, err := exec.Command("go", "env", "GOMOD", "GOFLAGS").Output()
		if err != nil {
			return "", fmt.Errorf("go env: %w", err)
		}
		dir = filepath.Join(os.TempDir(), fmt.Sprintf("redoubt-vcentertest-%d-%08x", os.Getuid(), crc32.ChecksumIEEE(module)))
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	const module = "github.com/redoubt-dr/redoubt/"
	out, err := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", dir, module+"cmd/"+vcenter.ProgramName, module+"internal/testkit/vcentertest/vcsim").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build %s and the simulator: %w\n%s", vcenter.ProgramName, err, out)
	}
	return dir, nil
})

// A Simulator is a running vCenter. Its methods are safe for concurrent use. They report failures
// with Error, so they can be called from any goroutine.
type Simulator struct {
	// Connection has the right password, and pins the certificate.
	Connection vcenter.Connection
	// CA is the authority that issued the certificate, in PEM format.
	CA string

	t   testing.TB
	mu  sync.Mutex
	in  *json.Encoder
	out *json.Decoder
}

// Start starts a simulator without VMs, which ends with the test. A prefix, such as nsenter with its
// arguments, puts it on the loopback interface of another network namespace.
func Start(t testing.TB, prefix ...string) *Simulator {
	t.Helper()
	command := slices.Concat(prefix, []string{filepath.Join(Programs(t), "vcsim")})
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "TMPDIR="+t.TempDir()), os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("vCenter simulator: %v", err)
		}
	})
	s := &Simulator{t: t, in: json.NewEncoder(in), out: json.NewDecoder(out)}
	var first Result
	if err := s.out.Decode(&first); err != nil {
		t.Fatalf("start the vCenter simulator: %v", err)
	}
	s.Connection, s.CA = first.Connection, first.CA
	return s
}

func (s *Simulator) do(command Command) (result Result) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.in.Encode(command)
	if err == nil {
		err = s.out.Decode(&result)
	}
	if err != nil || result.Error != "" {
		s.t.Errorf("vCenter simulator: %v %s", err, result.Error)
	}
	return result
}

// Client returns a client for the simulator.
func (s *Simulator) Client() vcenter.Client {
	return vcenter.Client{Connection: s.Connection, Program: filepath.Join(Programs(s.t), vcenter.ProgramName)}
}

// AddVM creates a VM.
func (s *Simulator) AddVM(spec Spec) vcenter.Ref {
	s.t.Helper()
	return append(s.AddVMs([]Spec{spec}), vcenter.Ref{})[0]
}

// AddVMs creates many VMs.
func (s *Simulator) AddVMs(specs []Spec) []vcenter.Ref {
	s.t.Helper()
	return s.do(Command{Add: specs}).Added
}

// VMs returns all VMs, sorted by name.
func (s *Simulator) VMs() []State { return s.do(Command{List: true}).VMs }

// VM returns the first VM with the BIOS UUID, and whether there is one.
func (s *Simulator) VM(biosUUID string) (State, bool) {
	for _, vm := range s.VMs() {
		if vm.BIOSUUID == biosUUID {
			return vm, true
		}
	}
	return State{}, false
}

// SetPower powers a VM on or off, unless it already is.
func (s *Simulator) SetPower(vm vcenter.Ref, on bool) { s.do(Command{Power: &vm, On: on}) }

// DeleteVM powers a VM off, and deletes it with its files.
func (s *Simulator) DeleteVM(vm vcenter.Ref) { s.do(Command{Delete: &vm}) }

// SetFaults replaces the faults, and resets the Stats.
func (s *Simulator) SetFaults(faults Faults) { s.do(Command{Faults: &faults}) }

// Stats returns the counters.
func (s *Simulator) Stats() Stats { return s.do(Command{}).Stats }
