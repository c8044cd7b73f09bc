package runner

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/beevik/etree"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// reportProof is the default for a server that sends a vm.BootReport. A mapping cannot name it,
// because older runners take a proof that they do not know as given.
const reportProof Proof = "systemd"

// maxReportOutput is how many bytes of the end of the guest's output are searched for a report.
const maxReportOutput = 64 << 10

// serverArguments are for QEMU. An LACP bond does not use a card of unknown speed.
var serverArguments = []string{"-global", "virtio-net-device.speed=10000", "-global", "virtio-net-device.duplex=full"}

func isServer(domain *etree.Element) bool {
	return text(domain, "sysinfo/system/entry[@name='family']") == vm.ServerCopyFamily
}

// equipServer adds what the copy of a server needs beyond its definition.
func (b *builder) equipServer() {
	if !isServer(b.home) {
		return
	}
	if b.readsReports() {
		port := add(b.domain.SelectElement("devices"), "serial", "type", "null")
		add(port, "target", "type", "isa-serial", "port", "3")
		add(port, "address", "type", "isa", "iobase", vm.BootReportIOBase, "irq", vm.BootReportIRQ)
		add(port, "log", "file", filepath.Join(b.dir, reportFile), "append", "off")
		b.expect(port)
	}
	// libvirt has no setting for these.
	b.domain.CreateAttr("xmlns:qemu", "http://libvirt.org/schemas/domain/qemu/1.0")
	arguments := add(b.domain, "qemu:commandline")
	for _, value := range serverArguments {
		add(arguments, "qemu:arg", "value", value)
	}
	b.expect(arguments)
	b.disconnectSpareMembers()
}

// disconnectSpareMembers leaves one member of each LACP bond connected to each network. A bridge does
// not answer LACP, so the bond uses one member anyway. The LACP frames of another could make the
// bridge send the bond's traffic to that member, which drops it.
func (b *builder) disconnectSpareMembers() {
	connected := map[[3]string]bool{}
	for _, nic := range b.domain.FindElements("devices/interface") {
		if b.isSpareMember(connected, b.observed(), attr(nic, "mac", "address"), attr(nic, "source", "network"), attr(nic, "source", "bridge")) {
			b.expect(add(nic, "link", "state", "down"))
		}
	}
}

// isSpareMember adds a card to connected, and reports whether its bond already has one on that network.
func (f *Fit) isSpareMember(connected map[[3]string]bool, o *vm.Observed, mac, network, bridge string) bool {
	bond := o.Bonds[mac]
	link := [3]string{bond, network, bridge}
	if bond != "" && connected[link] {
		f.leaveOut("network card %s is disconnected, because another member of the LACP bond %s is on the same network", mac, bond)
		return true
	}
	connected[link] = true
	return false
}

// readsReports reports whether the guest sends boot reports, and can have the port for them.
func (b *builder) readsReports() bool {
	return b.observed().ReportsBoot && attr(b.domain, "os/type", "arch") == "x86_64"
}

// lastReport returns nil if the guest has sent none since QEMU started.
func (m *machine) lastReport() *vm.BootReport {
	f, err := os.Open(filepath.Join(m.r.dir(m.id), reportFile))
	if err != nil {
		return nil
	}
	defer f.Close()
	_, _ = f.Seek(-maxReportOutput, io.SeekEnd) // it fails if the file is shorter, which is then read from its start
	output, _ := io.ReadAll(io.LimitReader(f, maxReportOutput))
	return vm.LastBootReport(output)
}

// judgeBoot returns why a server is not ready, and whether waiting is unlikely to change that. Failed
// units do not count, because a server's hardware monitors and the like always fail in a VM. Neither
// do network mounts: a test's network is isolated, and a file server may be lost with the primary site.
func judgeBoot(r *vm.BootReport) (failed bool, _ error) {
	if r == nil {
		return false, errors.New("the server has not reported on its boot, so it may have stopped in its boot loader or initramfs")
	}
	if failed = r.Emergency || r.Booted && len(r.LocalMounts) > 0 || r.AddressProblem != ""; r.Booted && !failed {
		return false, nil
	}
	return failed, errors.New(strings.Join(r.Lines(), "; "))
}

// Evidence returns what a person should know about the boot, beyond the state and the proof's name.
func (r Report) Evidence() (lines []string) {
	switch {
	case r.Guest != nil:
		if lines = r.Guest.Lines(); r.State == Ready && !r.Guest.Booted && !r.Guest.Emergency && r.Proof == reportProof {
			lines[0] = "the server had booted, and is now restarting" // A machine that has been ready stays so.
		}
	case r.Proof == "write":
		lines = []string{"weak evidence: any write to a disk counts, even if the boot fails afterwards"}
	}
	if len(r.MissingAddresses) > 0 {
		lines = append(lines, "new addresses that the guest does not have: "+redoubt.Clip(vm.Printable(strings.Join(r.MissingAddresses, ", ")), 200))
	}
	return lines
}
