package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// homeBed has a protected machine, and looks at its own host only.
type homeBed struct {
	*hypervisorBed
	unprotected string // the XML that it had before
}

// newHomeBed protects d while it is off. config is more of the host's.
func newHomeBed(t *testing.T, d virt.Domain, config string) homeBed {
	b := homeBed{hypervisorBed: newHypervisorBed(t)}
	s := b.site.Source
	text, err := os.ReadFile(s.Config())
	b.must(err)
	b.must(os.WriteFile(s.Config(), append(text, "\n"+config...), 0o600))
	s.Env = []string{crashpoint.EnvFile + "=" + b.trap()}
	b.restart()
	d.Name, d.Disks = vmName, []virt.Disk{b.home.NewDisk("a", "raw", 16<<20), b.home.NewDisk("b", "raw", 16<<20)}
	b.must(b.home.Command(b.ctx, "mke2fs", "-qt", "ext4", d.Disks[1].Path).Run())
	b.home.Define(d)
	b.unprotected = b.home.Virsh("dumpxml", vmName)
	b.on(b.home, "vm", "protect", vmName, "--set", "hooks.time=4m", "--set", "hooks.hold=5m")
	return b
}

func (b homeBed) powerOn() {
	b.home.Virsh("start", vmName)
	b.shows(b.site.Source, "running", "")
}

func (b homeBed) trap() string { return filepath.Join(b.dir, "trap") }

func (b homeBed) restart() {
	b.site.Source.Kill()
	b.must(b.site.Source.Start())
	b.answers(b.site.Source)
}

// crashAt returns when what cause does has killed the host's daemon at a point.
func (b homeBed) crashAt(point string, cause func()) {
	b.Helper()
	b.must(os.WriteFile(b.trap(), []byte(point), 0o600))
	cause()
	b.eventually("the crash at "+point, func() bool { return !b.site.Source.Alive() })
}

func (b homeBed) eventually(what string, ok func() bool) {
	b.Helper()
	b.home.Until(what, func() error {
		if !ok() {
			return errors.New("it does not come")
		}
		return nil
	})
}

// shows waits for the machine's state in a node's status, and for a problem, or none, in its health.
func (b homeBed) shows(n *site.Node, state, problem string) {
	b.Helper()
	b.home.Until("the status at "+n.Name, func() error {
		_, g, err := b.site.Status(b.ctx, n)
		found := slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool {
			return r.Code == "machine" && strings.Contains(r.Text, problem)
		})
		if m := g.GetMachine(); m.GetName() != vmName || m.State != state || found != (problem != "") {
			return fmt.Errorf("want %s %q, got %v, %v", state, problem, m, err)
		}
		return nil
	})
}

func (b homeBed) refuses(h *virt.Host, why string, args ...string) {
	b.Helper()
	if out, err := b.typed(h, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), why) {
		b.Fatalf("%v: want a refusal with %q, got %v: %s", args, why, err, out)
	}
}

// definitionAt returns the image of a point's definition disk, and what it holds.
func (b homeBed) definitionAt(point string) (string, *vm.Definition) {
	b.Helper()
	path := filepath.Join(b.TempDir(), "machine.img")
	b.on(b.away, "export", "--to", path, vmName+"/"+vm.DefinitionDisk, "--at", point)
	f, err := os.Open(path)
	b.must(err)
	defer f.Close()
	d, err := vm.Read(f)
	b.must(err)
	return path, d
}

func (b homeBed) define(xml string) {
	path := filepath.Join(b.TempDir(), "domain.xml")
	b.must(os.WriteFile(path, []byte(xml), 0o600))
	b.home.Virsh("define", path)
}

func (b homeBed) frozen() bool {
	return strings.Contains(b.home.Virsh("qemu-agent-command", vmName, "--timeout", "120", `{"execute":"guest-fsfreeze-status"}`), "frozen")
}

func (b homeBed) autostarts() bool {
	return b.home.Virsh("list", "--all", "--autostart", "--name") != ""
}

func TestHomeCarriesAGuestThroughCrashes(t *testing.T) {
	b := newHomeBed(t, virt.Domain{Guest: true, Ledger: "vda", Mount: "vdb"}, "")
	s := b.site.Source

	// The daemon dies before QEMU was told to wait for it: the guest is paused, and sees no error.
	b.crashAt("home.started", func() { b.home.Virsh("start", vmName) })
	if !strings.Contains(b.home.Virsh("dumpxml", vmName), "<reconnect") {
		b.eventually("the pause", func() bool { return b.home.Virsh("domstate", vmName) == "paused" })
	}
	b.restart()
	written := b.home.Acknowledged(vmName, 0)

	// What the guest has in its cache is in the bookmark, on a clean file system.
	b.home.Shell(vmName, "echo cached >/mnt/file")
	b.on(b.home, "bookmark", vmName, "rest", "--app")
	image := filepath.Join(t.TempDir(), "vdb")
	b.home.Until("the bookmark", func() error {
		return b.typed(b.away, "export", "--to", image, vmName+"/vdb", "--at", "bookmark:rest").Run()
	})
	if out, _ := b.home.Command(b.ctx, "debugfs", "-R", "cat file", image).Output(); string(out) != "cached\n" || b.frozen() {
		t.Fatalf("the bookmark has %q; frozen: %t", out, b.frozen())
	}

	b.home.Virsh("domfsfreeze", vmName)
	b.refuses(b.home, "another program has frozen", "bookmark", vmName, "second", "--app")
	if !b.frozen() {
		t.Fatal("the freeze of another program was ended")
	}
	b.home.Virsh("domfsthaw", vmName)

	// The daemon dies with the guest frozen, and is back before libvirtd.
	b.crashAt("home.guest.frozen", func() { b.refuses(b.home, "", "bookmark", vmName, "third", "--app") })
	if !b.frozen() || b.home.Virsh("domstate", vmName) != "running" {
		t.Fatal("the guest is not frozen, or does not wait for its disks")
	}
	b.home.KillLibvirtd()
	b.restart()
	b.shows(s, "unknown", "libvirt is not responding")
	b.home.StartLibvirtd()
	b.shows(s, "running", "")
	written = b.home.Acknowledged(vmName, written.N)
	written = b.home.Acknowledged(vmName, written.N)

	// The daemon dies with the guest going down, and the failover is called off meanwhile.
	b.crashAt("home.shutdown.asked", func() { b.on(b.away, "failover", "planned", vmName, "--no-wait", "--no-machine") })
	b.on(b.away, "failover", "cancel", vmName)
	b.restart()
	b.eventually("the second boot", func() bool { return strings.Count(b.home.Console(vmName), virt.ReadyText) == 2 })
	b.home.Acknowledged(vmName, written.N)

	b.on(b.away, "failover", "planned", vmName, "--no-machine")
	if n := strings.Count(b.home.Console(vmName), virt.DownText); n != 2 || len(b.home.Running()) > 0 {
		t.Fatalf("%d proper shutdowns, want 2; running: %v", n, b.home.Running())
	}
}

func TestHomeFollowsProduction(t *testing.T) {
	b := newHomeBed(t, virt.Domain{UEFI: true}, "")
	s, vars := b.site.Source, filepath.Join(b.home.Dir, vmName+".vars")
	b.powerOn()
	b.home.Virsh("autostart", vmName)
	failOver := func() { b.on(b.away, "failover", "unplanned", vmName, "--at", "latest", "--no-machine") }

	b.crashAt("home.evict.autostart", failOver)
	b.restart()
	b.shows(s, "off", "")
	if _, err := b.home.Try("start", vmName); err == nil || b.autostarts() || len(b.home.Running()) > 0 {
		t.Fatalf("a fenced machine: start: %v, autostart: %t, running: %v", err, b.autostarts(), b.home.Running())
	}
	b.on(b.away, "failover", "cancel", vmName)
	b.shows(s, "running", "")
	if !b.autostarts() {
		t.Fatal("autostart stays off")
	}

	// Turned off on purpose, it stays so.
	b.home.Virsh("destroy", vmName)
	b.shows(s, "off", "")
	failOver()
	b.eventually("the fence", func() bool { return !b.autostarts() })
	b.on(b.away, "failover", "cancel", vmName)
	b.eventually("the return", b.autostarts)
	b.home.Virsh("desc", vmName, "--config", "a round later")
	b.eventually("a round", func() bool { _, d := b.definitionAt("latest"); return strings.Contains(d.XML, "a round later") })
	b.shows(s, "off", "")

	// Variables that disappear are reported, and points keep the last copy.
	b.must(os.Rename(vars, vars+".away"))
	b.shows(s, "off", "UEFI variables were not found")
	b.eventually("the point with the last copy", func() bool {
		_, d := b.definitionAt("latest")
		return len(d.Observed.Missing) > 0 && len(d.NVRAM) > 0
	})
	b.must(os.Rename(vars+".away", vars))

	// Its saved memory is of disks that are gone. The variables come back with those that go on.
	b.powerOn()
	b.home.Virsh("managedsave", vmName)
	want, err := os.ReadFile(vars)
	b.must(err)
	b.eventually("the variables", func() bool { _, d := b.definitionAt("latest"); return bytes.Equal(d.NVRAM, want) })
	failOver()
	b.eventually("the end of the save", func() bool { return b.home.Virsh("list", "--all", "--with-managed-save", "--name") == "" })
	b.must(os.WriteFile(vars, make([]byte, len(want)), 0o600))
	b.on(b.away, "failover", "commit", vmName)
	b.on(b.away, "reverse", vmName, "--wait")
	failback := b.typed(b.away, "failback", vmName)
	b.crashAt("home.welcome.state", func() { b.must(failback.Start()) })
	if got, _ := os.ReadFile(vars); !bytes.Equal(got, want) {
		t.Fatal("the firmware variables are not those that came back")
	}
	b.restart()
	_ = failback.Wait() // it may have missed the host's answer
	b.shows(s, "running", "")

	// A clone is stopped with it, and an overlay is stale when the disks come back.
	b.eventually("the end of the failback", func() bool {
		_, g, _ := b.site.Status(b.ctx, b.site.Targets[0])
		return g.GetState() == "Protected" && g.GetJob() == nil
	})
	b.home.Virsh("destroy", vmName)
	xml := b.home.Virsh("dumpxml", vmName)
	disk := regexp.MustCompile(`(?s)<disk .*?<target .*?>`).FindString(xml) + "</disk>"
	b.home.Define(virt.Domain{Name: "clone", Devices: disk})
	hook, parked := b.home.Path(libvirtHook), b.home.Path("/etc/libvirt/parked-hook")
	b.must(os.Rename(hook, parked)) // it would refuse the start
	b.home.Virsh("start", "clone", "--paused")
	b.shows(s, "off", "VM clone uses the same disks")
	if list := b.on(b.home, "vm", "list"); !regexp.MustCompile(`clone .* Unprotected`).MatchString(list) || strings.Count(list, "Unprotected") != 1 {
		t.Errorf("the list: %s", list)
	}
	b.home.Virsh("start", vmName, "--paused")
	b.home.Virsh("snapshot-create-as", vmName, "--disk-only", "--no-metadata", "--diskspec", "vda,snapshot=no", "--diskspec", "vdb,file="+filepath.Join(b.home.Dir, "overlay"))
	failOver()
	b.eventually("the end of both", func() bool { return b.home.Virsh("list", "--name") == "" })
	b.home.Virsh("undefine", "clone")
	b.on(b.away, "failover", "commit", vmName)
	b.on(b.away, "reverse", vmName, "--wait")
	b.eventually("a warning of the overlay", func() bool {
		out, _ := b.typed(b.away, "failback", vmName, "--dry-run").CombinedOutput() // only the text matters
		return strings.Contains(string(out), "will not be started")
	})
	b.refuses(b.away, "the VM did not start on its host", "failback", vmName)
	b.shows(s, vm.Held, "overlay")
	b.must(os.Rename(parked, hook))
	if out, err := b.home.Command(b.ctx, "virsh", "-c", "qemu:///system", "start", vmName).CombinedOutput(); err == nil || !strings.Contains(string(out), "overlay from before the failback") {
		t.Fatalf("the hook does not refuse the stale overlay: %v: %s", err, out)
	}
	b.refuses(b.home, "merge no overlay", "vm", "protect", vmName)
	if b.autostarts() || b.home.Virsh("list", "--name") != "" {
		t.Fatal("it starts from a stale overlay")
	}
	b.define(b.on(b.home, "vm", "definition", vmName))
	b.shows(s, "running", "")
	b.eventually("autostart", b.autostarts)
}

func TestHomeSaysThatItWaitsForAShutdown(t *testing.T) {
	b := newHomeBed(t, virt.Domain{}, "")
	b.powerOn()
	b.shows(b.site.Targets[2], "running", "")
	failover := b.typed(b.away, "failover", "planned", vmName, "--no-machine")
	b.must(failover.Start())
	b.eventually("the cause of the wait", func() bool {
		return strings.Contains(b.on(b.away, "status", vmName), "waiting for the VM to shut down")
	})
	b.home.Virsh("destroy", vmName)
	b.must(failover.Wait())
}

func TestHomeTellsWhatAFailoverWouldMiss(t *testing.T) {
	b := newHomeBed(t, virt.Domain{}, "libvirt: {shutdown_timeout: 1s}\n")
	s, far := b.site.Source, b.site.Targets[2]
	b.powerOn()
	b.shows(far, "running", "")
	for socket, may := range map[string]bool{filepath.Join(filepath.Dir(s.AdminSocket()), vmName+".sock"): true, s.AdminSocket(): false} {
		err := b.home.Command(b.ctx, "setpriv", "--reuid", "libvirt-qemu", "--regid", "libvirt-qemu", "--clear-groups", "test", "-w", socket).Run()
		if may != (err == nil) || b.home.Command(b.ctx, "setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", "test", "-w", socket).Run() == nil {
			t.Errorf("%s is open to the wrong users; to QEMU: %v", socket, err)
		}
	}

	b.on(b.home, "bookmark", vmName, "before")
	b.home.Virsh("desc", vmName, "--config", "edited")
	b.eventually("the edit", func() bool { _, d := b.definitionAt("latest"); return strings.Contains(d.XML, "edited") })
	old, _ := b.definitionAt("bookmark:before")
	if text := b.on(b.away, "vm", "definition", "--all", old); strings.Contains(text, "edited") || !strings.Contains(text, `disk "vdb" is "vdb"`) {
		t.Errorf("the definition of before: %s", text)
	}

	b.refuses(b.home, "qemu-guest-agent", "bookmark", vmName, "rest", "--app")
	b.refuses(b.away, "is still running after 1s", "failover", "planned", vmName, "--no-machine")
	b.shows(s, "running", "")

	b.home.Virsh("destroy", vmName)
	b.home.Virsh("attach-disk", vmName, b.home.NewDisk("c", "raw", 1<<20).Path, "vdc", "--config")
	b.shows(far, "off", "disk vdc is not protected")
	b.refuses(b.away, "VM "+vmName, "failover", "planned", vmName, "--no-machine")
	b.home.Virsh("detach-disk", vmName, "vdc", "--config")
	b.shows(far, "off", "")

	b.refuses(b.home, "vm release", "disk", "remove", vmName, "vdb")
	b.refuses(b.home, "vm release", "disk", "remove", vmName, vm.DefinitionDisk)
	b.refuses(b.home, "vm release", "group", "delete", vmName)
	b.eventually("the definition without vdc", func() bool { _, d := b.definitionAt("latest"); return !strings.Contains(d.XML, "'vdc'") })
	b.define(b.unprotected)
	b.refuses(b.home, "redoubt vm definition "+vmName, "vm", "protect", vmName)

	b.home.Virsh("undefine", vmName)
	b.shows(far, "missing", "no longer has this VM")
	b.home.Define(virt.Domain{Name: vmName}) // a namesake is not it
	b.restart()
	b.shows(s, "missing", "no longer has this VM")
	b.home.Virsh("undefine", vmName)
	var xml []byte
	b.eventually("the image", func() bool {
		xml, _ = b.typed(b.home, "vm", "definition", vmName).Output()
		return bytes.Contains(xml, []byte("edited")) && !bytes.Contains(xml, []byte("'vdc'"))
	})
	b.must(os.WriteFile(old, xml, 0o600))
	b.home.Virsh("define", old)
	b.shows(far, "off", "")
}
