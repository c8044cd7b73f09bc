package rescue_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
	"github.com/redoubt-dr/redoubt/internal/server/servertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

func diskWithGRUB(t *testing.T, generation string) []byte {
	return servertest.BootDisk(t, map[string][]byte{"debian/shimx64.efi": servertest.Shim(servertest.OldRevocations), "debian/grubx64.efi": servertest.GRUB(generation)})
}

func (c *computer) enableSecureBoot() {
	h := &c.hardware
	h.UEFI, h.SecureBoot, h.Revocations, h.BootEntry = true, true, servertest.OldRevocations, servertest.BootEntry(`\EFI\debian\shimx64.efi`)
}

func TestFailbackChecksTheLoader(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.newComputer("old", diskWithGRUB(t, "4"))
	c.enableSecureBoot()
	s.protect(c)
	production := s.failOver()
	s.commit()
	c.hardware.Revocations = servertest.NewRevocations // An image with a newer shim has started.
	y := s.boot(c, rescue.Options{Token: s.token("rescue"), Yes: true})
	s.reverse(y)
	refuses := func(text string) {
		t.Helper()
		_, err := s.node.Failback(accepting(t), &adminv1.FailbackRequest{Group: group})
		if err == nil || !strings.Contains(err.Error(), text) || !strings.Contains(redoubt.Hint(err), "in the running copy") || s.group().Writer == "source/"+group {
			t.Fatalf("got %v, want a refusal with %q", err, text)
		}
	}
	refuses("grubx64.efi has SBAT generation 4 of grub")
	if r := must(s.node.CheckFailover(t.Context(), &adminv1.CheckFailoverRequest{Group: group, Kind: "failback", Force: true})); !r.Ready {
		t.Error("--force does not override the check:", r)
	}
	check(production.WriteAt(servertest.BootDisk(t, map[string][]byte{"debian/grub.cfg": nil}), 0))
	refuses("the boot loader is missing")

	check(production.WriteAt(diskWithGRUB(t, "5"), 0))
	r := must(s.node.Failback(accepting(t), &adminv1.FailbackRequest{Group: group}))
	y.expect("Restarting from the server's disks")
	if !strings.Contains(strings.Join(r.Warnings, "\n"), "power it off, and run the copy again with redoubt failover unplanned srv1") {
		t.Errorf("warnings: %q", r.Warnings)
	}

	// The server does not start, so the operator follows that advice.
	again := must(s.node.UnplannedFailover(accepting(t), &adminv1.UnplannedFailoverRequest{Group: group, NoMachine: true}))
	if !strings.Contains(strings.Join(again.Warnings, "\n"), "make sure that it is off") {
		t.Errorf("warnings: %q", again.Warnings)
	}
	if r := must(s.node.CheckFailover(t.Context(), &adminv1.CheckFailoverRequest{Group: group, Kind: "failback", AllSteps: true})); !strings.Contains(r.String(), "SBAT generation 5") {
		t.Error("the copy lacks its last write:", r)
	}
	d, _ := s.asServer(nil)
	if status := must(server.AskSite(t.Context(), d.Call, group)); (&server.Record{Hardware: "old"}).RoleOf("old", &status).MayServe() {
		t.Error("a server that starts late would run beside its copy")
	}
}

func TestVMFailbackUnderSecureBoot(t *testing.T) {
	v := newVMware(t, 1)
	guest := *v.guest.Load()
	guest.enableSecureBoot()
	v.guest.Store(&guest)
	d, stop := v.asServer(nil)
	check(server.Description{Group: group, Hardware: guest.hardware, Disks: guest.disks}.Send(t.Context(), d.Call))
	stop()
	production := v.dial(must(v.node.ListExports(t.Context(), &adminv1.ListExportsRequest{Group: group})).Exports[0].Disks[0])
	check(production.WriteAt(diskWithGRUB(t, "4"), 0))
	check(production.Sync())
	production.Close()
	install := func(name string, data []byte) {
		check(os.MkdirAll(filepath.Join(v.kernel, filepath.Dir(name)), 0o755))
		check(os.WriteFile(filepath.Join(v.kernel, name), data, 0o644))
	}
	install("usr/lib/shim/shimx64.efi.signed", servertest.Shim(servertest.NewRevocations))
	install("usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed", servertest.GRUB("5"))

	const chosen = "/etc/redoubt/rescue-shim.efi"
	v.run(false, v.kernel+chosen, allSteps+" --dry-run")
	v.run(false, "the VM's firmware is now bios", allSteps+" --dry-run") // It is the simulator's default.
	v.run(false, "would revoke the server's boot loader", allSteps+" --force")
	if v.checkClean(vcenter.PoweredOff); v.vm().PowerOns != v.before[0].PowerOns {
		t.Fatal("the VM was booted")
	}
	install(chosen, servertest.GRUB("5"))
	v.run(false, "is not a signed shim", allSteps)
	install(chosen, servertest.Shim(servertest.OldRevocations))

	// The server then hangs in its start, and the operator runs the copy again.
	v.serverHangs.Store(true)
	command := v.command(strings.Fields(allSteps)...)
	check(command.Start())
	v.until("the image to boot", func() bool { return v.options.Load() != nil })
	v.awaitStep("confirm")
	v.run(true, "has not reported since its failback", "failover unplanned srv1 --no-machine --yes")
	v.awaitStep("finished")
	if err := command.Wait(); command.ProcessState.ExitCode() <= 0 {
		t.Error("the failback must fail without the server:", err)
	}
	v.until("the VM to be off", func() bool { return v.vm().Power == vcenter.PoweredOff })
	v.checkClean(vcenter.PoweredOff)
}
