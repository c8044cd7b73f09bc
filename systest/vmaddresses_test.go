package systest

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// setHomeAddress puts an address into the definition of a VM that has no guest to report one, and waits
// until the secondary site shows it. The VM must have an address rule.
func (b runnerBed) setHomeAddress(group, address string) {
	b.Helper()
	uri, image := fmt.Sprintf("nbd+unix:///%s?socket=%s/run/%s.sock", vm.DefinitionDisk, b.site.Source.Dir, group), filepath.Join(b.dir, "definition")
	tool(b.bed, "qemu-img", "convert", "-f", "raw", "-O", "raw", uri, image)
	f, err := os.OpenFile(image, os.O_RDWR, 0)
	b.must(err)
	def, err := vm.Read(f)
	b.must(err)
	def.Observed.Addresses = readdress.Facts{Origin: readdress.FromFiles, Unit: true, Addresses: []netip.Prefix{netip.MustParsePrefix(address)},
		Gateways: []netip.Addr{netip.MustParseAddr("10.0.0.1")}, Fixed: []readdress.Fixed{{Kind: readdress.OtherFile, Where: "/etc/hosts", Address: netip.MustParsePrefix(address).Addr()}},
		Mentions: []readdress.Mention{{Where: "/etc/nftables.conf", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}}}
	b.must(errors.Join(vm.Write(f, def), f.Close()))
	tool(b.bed, "qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", image, uri)
	b.prints("vm check "+group, address)
}

// hasRule fails the test unless the command line of a VM's QEMU at the runner has an address rule, or none if rule is empty.
func (b runnerBed) hasRule(domain, rule string) {
	b.Helper()
	pid, err := os.ReadFile(b.away.Path("/run/libvirt/qemu/" + domain + ".pid"))
	b.must(err)
	command, err := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/cmdline")
	b.must(err)
	if _, oem, found := strings.Cut(string(command), "type=11,value="+readdress.OEMPrefix); found != (rule != "") || !strings.Contains(oem, rule) {
		b.Fatalf("want the rule %q in %q", rule, command)
	}
}

// Two VMs get new addresses, and never the same one.
func TestAddressRulesAtTheSite(t *testing.T) {
	h := homeBed{hypervisorBed: newHypervisorBed(t)}
	b, t1 := runnerBed{h.hypervisorBed}, h.site.Targets[0]
	scripts, seen := filepath.Join(b.dir, "scripts"), filepath.Join(b.dir, "seen")
	config, err := os.ReadFile(t1.Config())
	b.must(errors.Join(err, t1.Stop(virt.Patience), os.WriteFile(t1.Config(), append(config, "scripts: "+scripts+"\n"...), 0o600), os.Mkdir(scripts, 0o755),
		os.WriteFile(scripts+"/show", []byte("#!/bin/sh\nprintf %s \"$REDOUBT_ADDRESSES\" >"+seen+"\n"), 0o755), t1.Start()))
	b.answers(t1)
	scriptGot := func(want string) {
		t.Helper()
		if got, err := os.ReadFile(seen); string(got) != want || errors.Join(err, os.Remove(seen)) != nil {
			t.Fatalf("the script got %q, want %q: %v", got, want, err)
		}
	}
	for _, name := range []string{"vm1", "vm2"} {
		b.home.Define(virt.Domain{Name: name, Disks: []virt.Disk{b.home.NewDisk(name, "raw", 16<<20)}})
		b.on(b.home, "vm", "protect", name)
	}
	b.must(os.WriteFile(b.dir+"/plan", []byte("{version: 1, name: p, node: t1, stages: [{name: a, groups: [{name: vm1}], post: [{name: s, script: show}], cleanup: [{name: c, script: show}]}]}"), 0o600))
	b.on(b.away, "plan", "put", b.dir+"/plan")
	b.on(b.away, "vm", "map", "ready=running", "subnet.10.0.0.0/24=10.1.0.0/24")
	b.prints("vm check vm1", "addresses are unknown", "not known to have the unit")
	b.setHomeAddress("vm1", "10.0.0.5/24")
	b.setHomeAddress("vm2", "10.0.0.6/24")

	t.Log("a duplicate is refused, and the addresses are shown")
	h.refuses(b.away, "also the new address of vm2", "vm", "map", "address.10.0.0.5=10.1.0.6")
	b.on(b.away, "vm", "map", "--group", "vm1", "address.10.0.0.5=10.1.0.7")
	for _, line := range []string{"failover planned vm1 --dry-run", "failover unplanned vm1 --dry-run", "plan dry-run p --kind planned", "report"} {
		b.prints(line, "10.0.0.5/24 becomes 10.1.0.7/24", "gateway 10.0.0.1 becomes 10.1.0.1", "/etc/hosts contains 10.0.0.5", "/etc/nftables.conf contains 10.0.0.0/24")
	}

	t.Log("a test keeps the old addresses, unless it is told otherwise")
	for i, c := range []struct{ mode, rule, address string }{{"old", "", "10.0.0.5"}, {"new", "address.10.0.0.5=10.1.0.7", "10.1.0.7"}} {
		b.on(b.away, "vm", "map", "test.addresses="+c.mode)
		b.on(b.away, "plan", "test", "p")
		b.hasRule(b.away.Running()[0], c.rule)
		scriptGot("vm1\t10.0.0.5\t" + c.address + "\n")
		b.on(b.away, "plan", "cleanup", fmt.Sprint("p/", i+1))
		b.clean(b.away, t1)
	}

	t.Log("an address changes at home, so the second VM must wait")
	b.setHomeAddress("vm2", "10.0.0.7/24")
	b.dryRun(t1, "addresses warning, addresses warning, addresses failed", "failover", "planned", "vm2")
	b.prints("status vm2 --json", "machine-unfit", "would become 10.1.0.7")
	b.on(b.away, "plan", "run", "p", "--kind", "unplanned")
	scriptGot("vm1\t10.0.0.5\t10.1.0.7\n")
	b.hasRule("vm1", "address.10.0.0.5=10.1.0.7")
	out, _ := b.typed(b.away, "failover", "unplanned", "vm2").CombinedOutput()
	if text := string(out); !strings.Contains(text, "in use by the copy of vm1") || !strings.Contains(text, "redoubt vm map --group vm2 address.10.0.0.7=NEW") || len(b.away.Running()) != 1 {
		t.Fatalf("%v are running after: %s", b.away.Running(), out)
	}
	b.on(b.away, "failover", "commit", "vm2") // Its disks have failed over.
	b.on(b.away, "vm", "map", "--group", "vm2", "address.10.0.0.7=10.1.0.8")
	b.prints("vm start vm2", "ready after", "10.0.0.7/24 becomes 10.1.0.8/24")
	b.hasRule("vm2", "address.10.0.0.7=10.1.0.8")
	b.on(b.away, "reverse", "vm2", "--wait")
	b.prints("failback vm2 --dry-run", "10.1.0.8/24 becomes 10.0.0.7/24")

	t.Log("a failback warns of a new address in the copy's files")
	report := vm.BootReport{NewAddressFiles: []readdress.Mention{{Where: "/etc/app", Addresses: []netip.Prefix{netip.MustParsePrefix("10.1.0.8/32")}}}}
	records, err := filepath.Glob(t1.Dir + "/*-machines/*/record")
	if b.must(err); len(records) == 0 {
		t.Fatal("the runner has no machine")
	}
	for _, record := range records { // These VMs have no guest that could write to the port.
		b.must(os.WriteFile(filepath.Join(filepath.Dir(record), "boot-report"), report.Encode(), 0o600))
	}
	for _, line := range []string{"failback vm2 --dry-run", "failback vm2 --all-steps --dry-run"} {
		b.prints(line, "/etc/app in the copy contains 10.1.0.8")
	}

	t.Log("a running copy keeps its address through a change of the rules and a crash")
	b.on(b.away, "vm", "map", "--group", "vm1", "address.10.0.0.5=10.1.0.9")
	h.refuses(b.away, "in use by the copy of vm1", "vm", "map", "--group", "vm2", "--unset", "address.10.0.0.7")
	startedAgain(b.away, func() { b.away.KillQEMU("vm1") })
	b.placed(t1.Name, "ready", "")
	b.hasRule("vm1", "address.10.0.0.5=10.1.0.7")
	b.prints("vm map", "the rules have changed since the copy was started")
	b.away.Virsh("destroy", "vm1")
	b.placed(t1.Name, "off", "")
	b.on(b.away, "vm", "start", "vm1")
	b.hasRule("vm1", "address.10.0.0.5=10.1.0.9")

	t.Log("a cleanup that leaves the group failed over gets no addresses")
	b.on(b.away, "plan", "commit", "p/3")
	b.on(b.away, "plan", "cancel", "p/3", "--undo")
	scriptGot("")

	t.Log("a failback gets the addresses that the copy had, and takes no rule home")
	b.on(b.away, "vm", "map", "--group", "vm1", "address.10.0.0.5=10.1.0.10")
	b.away.Virsh("destroy", "vm1")
	b.placed(t1.Name, "off", "")
	b.on(b.away, "plan", "run", "p", "--kind", "planned", "--direction", "failback")
	scriptGot("vm1\t10.0.0.5\t10.1.0.9\n")
	if xml := b.home.Virsh("dumpxml", "vm1"); strings.Contains(xml, readdress.OEMPrefix) {
		t.Error(xml)
	}
}
