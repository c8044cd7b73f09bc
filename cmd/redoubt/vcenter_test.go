package main

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io/fs"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

func TestVCenterGuideListsThePrivileges(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/vcenter.md")
	if err != nil {
		t.Fatal(err)
	}
	for row, want := range map[string][]string{"Power off and fail back": vcenter.Privileges(), "Create a lost VM": vcenter.CreatePrivileges()} {
		line := regexp.MustCompile(`(?m)^\| ` + row + ` \|(.*)\|$`).FindStringSubmatch(string(page))
		if line == nil || !slices.Equal(strings.Fields(strings.NewReplacer("`", "", ",", "").Replace(line[1])), want) {
			t.Errorf("the row %q is %q, want %v", row, line, want)
		}
	}
}

func TestVCenterConnection(t *testing.T) {
	withVCenterBed(t, func(b *vcenterBed) {
		pin := " --fingerprint " + strings.ToLower(b.sim.Connection.Fingerprint)
		b.fails("vcenter list", "not connected")
		b.fails(b.connectCommand(vcentertest.Password), b.sim.Connection.Fingerprint, "--fingerprint")
		b.fails(b.connectCommand(vcentertest.Password)+" --fingerprint "+strings.Repeat("00", 32), "certificate")
		if n := b.sim.Stats().Requests; n > 0 {
			b.Fatalf("%d requests went to a server that was not trusted", n)
		}
		b.fails(b.connectCommand("wrong-password")+pin, "password", "!wrong-password")
		b.fails("vcenter connect root:in-the-address@"+b.sim.Connection.Address+" --user x", "must not contain", "!in-the-address")
		b.sim.SetFaults(vcentertest.Faults{Deny: []string{"VirtualMachine.Interact.PowerOff", "Network.Assign"}})
		b.fails(b.connectCommand(vcentertest.Password)+pin, "lacks the privileges VirtualMachine.Interact.PowerOff")
		b.succeeds("vcenter status", "not connected")
		b.succeeds(b.connectCommand(vcentertest.Password)+pin+" --allow-missing-privileges", "lacks VirtualMachine.Interact.PowerOff", "lacks Network.Assign")
		b.succeeds("vcenter status", "fail back: VirtualMachine.Interact.PowerOff", "create a VM: Network.Assign")
		b.sim.SetFaults(vcentertest.Faults{})
		b.succeeds("vcenter status", "!missing")
		b.succeeds(b.connectCommand(vcentertest.Password)+" --ca-file "+b.file("ca.pem", b.sim.CA), "verified with the given CA", "!warning")
		b.fails(b.connectCommand("wrong-password") + pin)
		b.succeeds("vcenter list") // The earlier connection has stayed.

		b.must(pki.Issue(b.path("ca"), b.path("alice"), pki.Identity{Role: pki.RoleOperator, Name: "alice"}, nil, time.Hour))
		asOperator := func(command string) (string, bool) {
			var out bytes.Buffer
			code := runInSimulator(b.Context(), b.net.Attach("alice").Dial, strings.Fields(command+" --server https://t1:7700 --identity "+b.path("alice")), &out)
			return out.String(), code == 0
		}
		for _, command := range []string{b.connectCommand(vcentertest.Password) + pin, "vcenter disconnect", "vcenter forget srv"} {
			if out, ok := asOperator(command); ok || !strings.Contains(out, "as root on a node") {
				b.Errorf("an operator ran %s: %s", command, out)
			}
		}
		if out, ok := asOperator("vcenter list"); !ok {
			b.Errorf("an operator cannot list the VMs: %s", out)
		}

		b.must(os.Remove(b.path("password")))
		shown := b.succeeds("--json events", "ConnectVCenter", "address="+b.sim.Connection.Address) + b.succeeds("--json vcenter status")
		b.must(os.WriteFile(b.path("shown"), []byte(shown), 0o600))
		b.must(filepath.WalkDir(b.dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			content, err := os.ReadFile(path)
			for _, password := range []string{vcentertest.Password[:5], "wrong-password"} { // JSON would escape the rest.
				if bytes.Contains(content, []byte(password)) {
					b.Errorf("%s holds the password", path)
				}
			}
			return err
		}))

		b.succeeds("vcenter disconnect")
		b.fails("vcenter list", "not connected")
		b.fails("vcenter disconnect", "not connected")
	})
}

func TestVCenterCAFileAsUsersSaveIt(t *testing.T) {
	server := httptest.NewTLSServer(nil) // for its certificate
	defer server.Close()
	der := server.Certificate().Raw
	text := strings.ReplaceAll(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), "\n", "\r\n")
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	for name, content := range map[string]string{"DER": string(der), "BOM": "\ufeff" + text, "UTF-16": utf16} {
		file := filepath.Join(t.TempDir(), "ca")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if ca, err := readCA(&cobra.Command{}, file); err != nil || !x509.NewCertPool().AppendCertsFromPEM(ca) {
			t.Errorf("%s: got %q, %v", name, ca, err)
		}
	}
}

func TestVCenterHealth(t *testing.T) {
	withVCenterBed(t, func(b *vcenterBed) {
		b.connect()
		const warning = "the site cannot use vCenter"
		b.succeeds("status", "!"+warning)
		b.sim.SetFaults(vcentertest.Faults{OtherCertificate: true})
		b.succeeds("vcenter status", "certificate has changed")
		b.stopNode["t1"]()
		b.start("t1")
		time.Sleep(15 * time.Second)
		b.succeeds("status", warning, "certificate")
		b.sim.SetFaults(vcentertest.Faults{})
		time.Sleep(6 * time.Minute)
		b.succeeds("status", "!"+warning)

		b.sim.SetFaults(vcentertest.Faults{OtherPassword: true})
		time.Sleep(time.Hour)
		b.succeeds("status", warning, "password")
		b.sim.SetFaults(vcentertest.Faults{OtherPassword: true})
		for range 5 {
			b.fails("vcenter list", "password")
		}
		if n := b.sim.Stats().Requests; n > 0 {
			b.Errorf("the wrong password was tried again, with %d requests", n)
		}
		b.sim.SetFaults(vcentertest.Faults{})
		b.connect()
		b.succeeds("status", "!"+warning)

		const incomplete = "VM again: vCenter does not name the network of card 00:50:56:00:00:01"
		web := guestSpec("web", 1)
		web.Network = vcentertest.Distributed
		b.sim.AddVM(web)
		b.sim.SetFaults(vcentertest.Faults{HiddenNetworks: true})
		b.protectGuest("srv", web)
		b.succeeds("status srv", incomplete)
		b.succeeds("vcenter status", incomplete)
		b.sim.SetFaults(vcentertest.Faults{})
		b.connect()
		b.succeeds("status srv", "!"+incomplete)
	})
}

func TestVCenterInventory(t *testing.T) {
	withVCenterBed(t, func(b *vcenterBed) {
		web, db, windows, template, twin := guestSpec("web", 1), guestSpec("db\u202e", 2), guestSpec("ad", 3), guestSpec("golden", 4), guestSpec("twin", 5)
		db.Folder, db.Tags = "Prod/Data", []vcenter.Tag{{Category: "backup", Name: "gold"}}
		windows.GuestID, template.Template, template.On = "windows2019srv_64Guest", true, false
		clone := twin
		clone.Name, clone.Folder = "clone", "Lab"
		specs := []vcentertest.Spec{web, db, windows, template, twin, clone}
		for n := range 200 {
			specs = append(specs, vcentertest.Spec{Name: fmt.Sprint("bulk", n), Folder: "Bulk"})
		}
		b.sim.AddVMs(specs)
		b.protectGuest("srv", web)
		b.connect()
		b.succeeds("vcenter list --folder prod/", "web running protected srv", `db\u202e running unprotected`, "ad running unsupported", "twin running ambiguous",
			"/DC0/vm/Lab/clone", "!golden", "!bulk", "1 protected, 1 unprotected, 1 ambiguous, 1 unsupported")
		b.succeeds("vcenter list --folder Prod --unprotected", "!web")
		b.succeeds("vcenter list --tag gold", "backup/gold", "0 protected, 1 unprotected, 0 ambiguous")
		b.fails("vcenter list --tag silver", "no VM has this tag")

		b.sim.SetFaults(vcentertest.Faults{})
		var all struct{ Machines []struct{ Name string } }
		b.must(json.Unmarshal([]byte(b.succeeds("--json vcenter list")), &all))
		if requests := b.sim.Stats().Requests; len(all.Machines) != 205 || requests > 50 {
			b.Errorf("%d requests listed %d VMs", requests, len(all.Machines))
		}

		b.sim.SetFaults(vcentertest.Faults{NoTags: true})
		b.fails("vcenter list --tag gold", "tags", "!no VM has")
		b.succeeds("vcenter list --folder Lab", "tags cannot be read", "clone")
	})
}

func TestVCenterMatches(t *testing.T) {
	withVCenterBed(t, func(b *vcenterBed) {
		b.connect()
		web := guestSpec("web", 1)
		original := b.sim.AddVM(web)
		b.protectGuest("srv", web)
		b.succeeds("vcenter status", "srv /DC0/vm/Prod/web yes")
		b.sim.SetFaults(vcentertest.Faults{})
		if time.Sleep(5 * time.Minute); b.sim.Stats().Requests > 0 {
			b.Error("the site asks vCenter although nothing has changed")
		}

		b.protectGuest("impostor", web)
		b.succeeds("vcenter status", "srv /DC0/vm/Prod/web yes", "impostor: VM /DC0/vm/Prod/web also matches the server of group srv")
		b.succeeds("failover unplanned impostor --no-machine --yes", "was not powered off")
		b.expectRunning("web")

		b.sim.DeleteVM(original)
		b.connect()
		b.succeeds("status srv", "no longer lists VM /DC0/vm/Prod/web")
		web.Name = "restored"
		b.sim.AddVM(web)
		b.connect()
		b.succeeds("--json vcenter status", original.InstanceUUID, `"hardware_recorded": true`, "is not the VM that was recorded")
		b.succeeds("vcenter list", "restored running ambiguous")
		b.succeeds("failover unplanned srv --no-machine --yes", "was not powered off")
		b.expectRunning("restored")

		b.succeeds("failover cancel impostor")
		b.succeeds("group unprotect impostor")
		b.succeeds("vcenter forget srv", "srv /DC0/vm/Prod/restored yes")
		b.succeeds("vcenter list", "restored running protected srv")
	})
}

func TestUnplannedFailoverPowersOffTheOldVM(t *testing.T) {
	withVCenterBed(t, func(b *vcenterBed) {
		const failover = "failover unplanned srv --no-machine --yes"
		vm := b.sim.AddVM(guestSpec("web", 1))
		b.sim.AddVM(guestSpec("other", 2))
		stop := b.protectGuest("srv", guestSpec("web", 1))
		b.connect()
		b.fails("rollback srv --at latest --yes")
		stop()

		b.succeeds(failover+" --dry-run", "/DC0/vm/Prod/web would be powered off")
		b.succeeds(failover+" --dry-run --no-power-off", "!powered off")
		b.succeeds("failover test srv --no-machine")
		b.succeeds("failover cleanup srv")
		b.fails(failover + " --at bookmark:none")
		undelayed := timed(func() { b.succeeds(failover+" --no-power-off", "!old VM") })
		b.fails(failover) // The group is waiting for its commit.
		b.expectRunning("other web")

		b.succeeds("failover cancel srv")
		b.delay.Store(int64(time.Minute))
		if took := timed(func() { b.succeeds("--json "+failover, `"outcome": "no-answer"`) }); took > undelayed+5*time.Second {
			b.Errorf("the failover took %v instead of %v", took, undelayed)
		}
		time.Sleep(2 * time.Minute)
		b.expectRunning("other web")

		b.succeeds("failover cancel srv")
		b.delay.Store(int64(3 * time.Second))
		cancelled := make(chan bool)
		go func() {
			time.Sleep(time.Second)
			_, ok := b.try("t1", "failover cancel srv")
			cancelled <- ok
		}()
		if b.try("t1", failover); !<-cancelled {
			b.Fatal("the failover was not cancelled")
		}
		b.expectRunning("other web")

		b.delay.Store(0)
		b.sim.SetFaults(vcentertest.Faults{Deny: []string{"VirtualMachine.Interact.PowerOff"}})
		b.succeeds(failover, "warning: the old VM /DC0/vm/Prod/web was not powered off", "VirtualMachine.Interact.PowerOff")
		b.succeeds("failover cancel srv")
		b.sim.SetFaults(vcentertest.Faults{})
		b.succeeds(failover, "the old VM /DC0/vm/Prod/web was powered off")
		b.expectRunning("other")
		b.succeeds("--json events --kind vcenter", vm.InstanceUUID, `"person": "uid `)
		b.succeeds("events --kind vcenter", "vcenter power_off: web", "vcenter power_off failed")
		b.succeeds("failover cancel srv")
		b.succeeds("--json "+failover, `"outcome": "already-off"`)

		b.succeeds("failover cancel srv")
		b.sim.SetPower(vm, true)
		b.delay.Store(int64(20 * time.Second))
		b.succeeds(failover, "has not answered yet")
		time.Sleep(time.Minute)
		b.expectRunning("other")

		b.succeeds("failover cancel srv")
		b.sim.SetPower(vm, true)
		b.delay.Store(0)
		b.protectGuest("reinstalled", guestSpec("web", 1))
		b.succeeds(failover, "holds the production disks of group reinstalled")
		b.expectRunning("other web")
	})
}

func TestSecondFailoverSparesTheRescueSystem(t *testing.T) {
	withVCenterSite(t, []string{"t1", "t2", "t3"}, func(b *vcenterBed) {
		vm := b.sim.AddVM(guestSpec("web", 1))
		b.protectGuest("srv", guestSpec("web", 1))()
		b.connect()
		b.succeeds("failover unplanned srv --no-machine --node t2 --yes", "was powered off")
		time.Sleep(time.Second) // t2 delivers its event in the background, and t1 waits only for its own.
		b.succeeds("events --kind vcenter", "uid ")
		b.succeeds("failover commit srv")
		b.sim.SetPower(vm, true) // as for the rescue system
		b.stopNode["t2"]()
		time.Sleep(time.Minute)
		b.succeeds("failover unplanned srv --no-machine --dry-run", "!old VM")
		b.succeeds("failover unplanned srv --no-machine --yes", "!old VM")
		b.expectRunning("web")
	})
}

func TestPlanPowersOffOldVMs(t *testing.T) {
	withVCenterBed(t, func(b *vcenterBed) {
		names, text := []string{"a", "b", "c", "d"}, "version: 1\nname: all\nstages:\n"
		for n, name := range names {
			b.sim.AddVM(guestSpec(name, n))
			b.protectGuest(name, guestSpec(name, n))()
			text += fmt.Sprintf("- {name: stage-%s, groups: [{name: %[1]s, no_machine: true}]}\n", name)
		}
		b.succeeds("plan put " + b.file("plan.yaml", text))
		runAndCancel := func(texts ...string) time.Duration {
			b.Helper()
			took := timed(func() { b.succeeds("plan run all --kind unplanned --yes", texts...) })
			time.Sleep(2 * time.Minute)
			for _, name := range names {
				b.succeeds("failover cancel " + name)
			}
			return took
		}
		undelayed := runAndCancel("!old VM")
		b.connect()
		b.succeeds("plan dry-run all --kind unplanned", "/DC0/vm/Prod/d would be powered off")
		b.succeeds("plan test all --time latest")
		b.succeeds("plan cleanup all/2")

		b.delay.Store(int64(time.Minute))
		const polling = time.Second // by the command, for the end of the run
		if took := runAndCancel("/DC0/vm/Prod/a may still be running", "the run did not wait"); took > undelayed+5*time.Second+polling {
			b.Errorf("the run took %v instead of %v", took, undelayed)
		}
		b.expectRunning("a b c d")

		b.delay.Store(int64(time.Second))
		runAndCancel()
		b.expectRunning("")
		b.succeeds("plan status all/4", "/DC0/vm/Prod/a was powered off", "/DC0/vm/Prod/d was powered off")
		b.succeeds("events --kind vcenter", "run all/4")
	})
}
