package home

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	// defaultNVRAMDir is where libvirt keeps the firmware variables of a domain that names no file.
	defaultNVRAMDir = "/var/lib/libvirt/qemu/nvram"
	// agentGrace is how long a guest may run without its agent before the agent counts as removed.
	agentGrace = 10 * time.Minute
)

// lastRun is what only a running domain shows. Before version 9.2, libvirt chooses the firmware
// for <os firmware='efi'> at each start, and names its files in the live XML only.
type lastRun struct {
	Name     string      `json:"name"` // of the domain at that time
	NVRAM    string      `json:"nvram,omitempty"`
	Firmware vm.Firmware `json:"firmware,omitzero"`
	TPM      bool        `json:"tpm,omitempty"`

	Agent     bool      `json:"agent,omitempty"`
	AgentLost time.Time `json:"agent_lost,omitzero"` // since when the guest has run without it
}

// observe updates LastRun from the domain.
func (r *record) observe(d *libvirt.Domain, now time.Time) {
	if d.State == libvirt.Off || d.Starting {
		if r.LastRun != nil {
			r.LastRun.AgentLost = time.Time{}
		}
		return
	}
	before := cmp.Or(r.LastRun, &lastRun{})
	run := &lastRun{Name: d.Name, NVRAM: nvramFile(d.Live.OS.NVRam), TPM: len(d.Live.Devices.TPMs) > 0, Agent: d.HasAgent()}
	if loader := d.Live.OS.Loader; loader != nil && run.NVRAM != "" {
		run.Firmware = vm.Firmware{Loader: loader.Path, Template: d.Live.OS.NVRam.Template, Secure: loader.Secure == "yes"}
	}
	if lost := cmp.Or(before.AgentLost, now); before.Agent && !run.Agent && now.Sub(lost) < agentGrace {
		run.Agent, run.AgentLost = true, lost
	}
	r.LastRun = run
}

// nvramFile returns the file that an <nvram> element names, if any.
func nvramFile(n *libvirtxml.DomainNVRam) string {
	switch {
	case n == nil:
		return ""
	case n.Source != nil && n.Source.File != nil:
		return n.Source.File.File
	}
	return strings.TrimSpace(n.NVRam)
}

// locateNVRAM returns the file with the domain's firmware variables, or why they cannot be
// copied. Both are empty if the domain has none.
func locateNVRAM(d *libvirt.Domain, last *lastRun) (path, problem string) {
	boot := d.Config.OS
	loader := cmp.Or(boot.Loader, &libvirtxml.DomainLoader{})
	switch path := nvramFile(boot.NVRam); {
	case path != "":
		return path, ""
	case boot.NVRam != nil && boot.NVRam.Source != nil:
		return "", "the VM's UEFI variables are on a block device or on the network, and only a file can be copied"
	case boot.VarStore != nil:
		return "", "the VM's UEFI variables are in a <varstore>, and only an <nvram> file can be copied"
	case loader.Type == "pflash" && loader.Readonly == "no":
		return "", "the VM's UEFI variables are inside its writable firmware image, and only an <nvram> file can be copied"
	case loader.Stateless == "yes", loader.Type == "rom", boot.Firmware != "efi" && loader.Type != "pflash":
		return "", ""
	case last == nil || last.NVRAM == "":
		return filepath.Join(defaultNVRAMDir, d.Name+"_VARS.fd"), ""
	case last.Name != d.Name: // libvirt derives the file's name from the domain's at each start
		return filepath.Join(filepath.Dir(last.NVRAM), d.Name+"_VARS.fd"), ""
	}
	return last.NVRAM, ""
}

// locateTPM returns the folder with the state of the domain's TPM, and why a runner cannot use
// that state. Both are empty if the domain has no TPM.
func locateTPM(d *libvirt.Domain, tpmDir string) (dir, problem string) {
	for _, tpm := range d.Config.Devices.TPMs {
		switch e := cmp.Or(tpm.Backend, &libvirtxml.DomainTPMBackend{}).Emulator; {
		case e == nil:
			problem = "the VM's TPM is a device or an external program, whose state cannot be copied"
		case e.Source != nil:
			problem = "the VM's TPM has a <source> path, and only state in libvirt's own directory can be copied"
		case e.Encryption != nil:
			dir, problem = filepath.Join(tpmDir, d.Config.UUID), "the VM's TPM state is encrypted with a libvirt secret that the runners do not have"
		default:
			dir = filepath.Join(tpmDir, d.Config.UUID)
		}
	}
	return dir, problem
}

// locateState returns where the domain's firmware variables and TPM state are, and describes
// those that a failover would lose.
func locateState(d *libvirt.Domain, last *lastRun, tpmDir string) (p vm.StatePaths, missing []string) {
	var nvramProblem, tpmProblem string
	p.NVRAM, nvramProblem = locateNVRAM(d, last)
	p.TPM, tpmProblem = locateTPM(d, tpmDir)
	expected := expectedState(d, last, p)
	if expected.NVRAM != "" && !anyExists(vm.StatePaths{NVRAM: p.NVRAM}) {
		nvramProblem = fmt.Sprintf("the VM's UEFI variables were not found at %s", p.NVRAM)
	}
	if expected.TPM != "" && !anyExists(vm.StatePaths{TPM: p.TPM}) {
		tpmProblem = fmt.Sprintf("the VM's TPM state was not found in %s", p.TPM)
	}
	return p, slices.DeleteFunc([]string{nvramProblem, tpmProblem}, func(s string) bool { return s == "" })
}

// expectedState returns those of the paths that must hold state. libvirt creates the files at a
// domain's first start, so their absence is a problem only after the domain has run with them.
func expectedState(d *libvirt.Domain, last *lastRun, p vm.StatePaths) vm.StatePaths {
	if hasRun := d.ShutDown || d.Destroyed || d.Saved; last == nil && hasRun { // it ran before it was protected
		return p
	}
	if last == nil || last.NVRAM != p.NVRAM {
		p.NVRAM = ""
	}
	if last == nil || !last.TPM {
		p.TPM = ""
	}
	return p
}

// anyExists reports whether one of the files has content. A file that cannot be examined counts
// as present: reading it reports the error.
func anyExists(p vm.StatePaths) bool {
	for _, path := range p.Files() {
		if st, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) && (err != nil || st.Size() > 0) {
			return true
		}
	}
	return false
}

// locateState returns where the VM's firmware variables and TPM state are. A Proxmox VM has no such files.
func (k *Reconciler) locateState(d *libvirt.Domain) (_ vm.StatePaths, missing []string) {
	if d.Kind != vm.Proxmox {
		return locateState(d, k.records.now().LastRun, k.host.Config.Libvirt.TPMDir())
	}
	if k.tpm.err != nil {
		missing = []string{k.tpm.err.Error()}
	}
	return vm.StatePaths{}, missing
}

func (k *Reconciler) statePaths(d *libvirt.Domain) vm.StatePaths {
	p, _ := k.locateState(d)
	return p
}

// missingState returns an error if a failover would start the machine without its current
// firmware variables or TPM state.
func (k *Reconciler) missingState(d *libvirt.Domain) error {
	if k.group.MayWrite() != nil {
		return nil
	}
	_, missing := k.locateState(d)
	if len(missing) == 0 {
		return nil
	}
	return trouble(d.Name, d.Kind.Choose("restore the missing files, or use virsh edit to give the VM an <nvram> file and a plain emulated TPM; libvirt.tpm_dir must name libvirt's directory for TPM state", tpmHint),
		"the guest may not boot after a failover: %s", strings.Join(missing, "; "))
}
