package systest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/systest/lan"
	"github.com/redoubt-dr/redoubt/systest/serverbed"
)

// The hardware of the first serverbed.Computer.
const (
	guestUUID = "564d5e7f-e701-4a6b-9c3d-7b1f20c4e8a1"
	guestMAC  = "00:50:56:00:00:01"
	// oldInstance is set because the simulator would derive it from the name, which a new VM also has.
	oldInstance = "50010203-0405-0607-0809-0a0b0c0d0e0f"
)

// vmwareBed is a server whose computer follows a VM of a simulated vCenter.
type vmwareBed struct {
	*serverBed
	sim *vcentertest.Simulator
}

// A VMware guest fails back without any input at its console, first to its old VM and then to a new one.
func TestServerFailsBackThroughVCenter(t *testing.T) {
	b := &vmwareBed{sim: vcentertest.Start(t), serverBed: newServerBed(t, "6.1", false)}
	old := b.sim.AddVM(vcentertest.Spec{Name: "srv1", InstanceUUID: oldInstance, BIOSUUID: guestUUID, MACs: []string{guestMAC}, DiskBytes: []int64{serverbed.DiskSize},
		Drive: true, BootOrder: []string{"disk", "cdrom"}, On: true})
	b.sim.AddVM(vcentertest.Spec{Name: "unrelated", On: true})
	before := b.sim.VMs()
	b.followVM(t, before[0])
	b.forwardToVCenter(t)
	dhcp := b.host.Command(b.ctx, "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--leasefile-ro", "--port=0", "--no-ping", "--interface="+serverbed.Bridge, "--dhcp-range=192.0.2.50,192.0.2.50")
	b.must(dhcp.Start())
	t.Cleanup(func() { _ = dhcp.Wait() }) // It is killed when the test ends.

	b.step("connect", b.connectVCenter)
	b.step("protect", func() {
		b.Log(b.sh("redoubt server protect --yes"))
		b.await("the match", func() error {
			if !b.groupAtSite().VmwareGuest {
				return errors.New(b.atSite("vcenter", "status"))
			}
			return nil
		})
	})
	b.cycle("old VM", func() {}, "--rescue-address", "192.0.2.9/24")
	b.step("old settings", func() {
		if vm := b.vm(); vm.Ref != old || vm.Image != before[0].Image || !slices.Equal(vm.BootOrder, before[0].BootOrder) {
			b.Errorf("the VM is %v, with %q in its drive and the boot order %v", vm.Ref, vm.Image, vm.BootOrder)
		}
	})
	b.cycle("new VM", func() {
		b.sim.DeleteVM(old)
		b.must(os.Remove(b.computer.Disk))
		if out, err := b.tryAtSite("failback", serverName, "--all-steps"); err == nil || !strings.Contains(out, "--create-vm") {
			b.Fatalf("the failback must ask for --create-vm: %v\n%s", err, out)
		}
	}, "--create-vm")
	if vms := b.sim.VMs(); len(vms) != 2 || vms[0].Ref == old || vms[1].Config != before[1].Config || vms[1].PowerOns != before[1].PowerOns || vms[1].Power != vcenter.PoweredOn {
		t.Errorf("want a new VM and the unchanged other one, got %+v", vms)
	}
}

func (b *vmwareBed) vm() vcentertest.State {
	vm, _ := b.sim.VM(guestUUID)
	return vm
}

func (b *vmwareBed) connectVCenter() {
	b.node.Kill()
	config, err := os.ReadFile(b.node.Config())
	b.must(err)
	b.must(os.WriteFile(b.node.Config(), []byte(strings.Replace(string(config), "\ntarget:\n", "\ntarget:\n  rescue_root: "+b.kernelRoot+"\n", 1)), 0o600))
	b.node.Env = append(b.node.Env, "PATH="+vcentertest.Programs(b.T)+":"+os.Getenv("PATH"))
	b.must(b.node.Start())
	b.until(func() bool { return b.site.Call(b.ctx, b.node, nil, "token", "list") == nil })
	c, password := b.sim.Connection, filepath.Join(b.dir, "password")
	b.must(os.WriteFile(password, []byte(c.Password), 0o600))
	b.Log(b.atSite("vcenter", "connect", c.Address, "--user", c.User, "--password-file", password, "--fingerprint", c.Fingerprint))
}

// cycle fails over, writes in the copy, calls meanwhile, and fails back with the flags.
func (b *vmwareBed) cycle(name string, meanwhile func(), flags ...string) {
	const hashFiles = "find /etc /root /usr/local -xdev -type f | sort | xargs sha256sum"
	var want string
	b.step(name+": failover", func() {
		b.sh("head -c 100000 /dev/urandom >$(mktemp /root/home.XXXX) && sync")
		b.awaitPoint()
		if b.Log(b.atSite("failover", "unplanned", serverName)); b.vm().Power != vcenter.PoweredOff {
			b.Fatal("the old VM is still on")
		}
		b.awaitCopy(b.lan)
		want = b.sh("head -c 3000000 /dev/urandom >$(mktemp /root/copy.XXXX) && echo changed >>/root/notes && " + hashFiles)
		meanwhile()
	})
	b.step(name+": failback", func() {
		ctx, cancel := context.WithTimeout(b.ctx, 3*serverPatience)
		defer cancel()
		command := b.host.Command(ctx, append([]string{filepath.Join(binDir, "redoubt"), "--socket", b.node.AdminSocket(), "failback", serverName, "--all-steps"}, flags...)...)
		command.Stdout, command.Stderr = b.Output(), b.Output()
		b.must(command.Run())
		if state := b.groupAtSite().GetWriter(); state != "source/"+serverName || b.vm().Power != vcenter.PoweredOn {
			b.Fatalf("the writer is %s, and the VM is %s", state, b.vm().Power)
		}
		if got := b.sh("test -e /dev/sda3 && " + hashFiles); got != want {
			b.Errorf("the server has these files:\n%s\nits copy had:\n%s", got, want)
		}
		images, _ := filepath.Glob(filepath.Join(b.node.Dir, "*", "rescue-images", "*"))
		if left := strings.Join(append(b.vm().Files, images...), " "); images != nil || strings.Contains(left, vcenter.ImageName(b.vm().Ref)) {
			b.Error("an image is left:", left)
		}
		if tokens := b.atSite("token", "list"); strings.Contains(tokens, "rescue") {
			b.Error("a token is left:", tokens)
		}
		b.awaitPoint()
	})
}

// forwardToVCenter makes the simulator's loopback address work in the host's network namespace too.
func (b *vmwareBed) forwardToVCenter(t *testing.T) {
	address := b.sim.Connection.Address
	l, err := lan.InNamespace(b.host.Namespace(), func() (net.Listener, error) { return net.Listen("tcp", address) })
	b.must(err)
	t.Cleanup(func() { l.Close() })
	pipe := func(to, from net.Conn) {
		defer to.Close()
		_, _ = io.Copy(to, from)
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			sim, err := net.Dial("tcp", address)
			if err != nil {
				client.Close()
				continue
			}
			go pipe(sim, client)
			go pipe(client, sim)
		}
	}()
}

// followVM gives the computer the VM's power state, disks, CD and boot order until the test ends. It
// powers the VM off when the computer does so.
func (b *vmwareBed) followVM(t *testing.T, last vcentertest.State) {
	c, done := b.computer, make(chan struct{})
	c.Restarts = true
	powerOn := func(vm vcentertest.State) error {
		c.Kill()
		if !slices.Equal(vm.MACs, []string{guestMAC}) || len(vm.DiskBytes) != 1 || vm.Firmware != "bios" {
			return fmt.Errorf("the VM has other hardware: %+v", vm)
		}
		if vm.Ref != last.Ref {
			if err := errors.Join(os.WriteFile(c.Disk, nil, 0o644), os.Truncate(c.Disk, vm.DiskBytes[0])); err != nil {
				return err
			}
		}
		// Without a boot order, the disk comes first. A VM never tries a device that its order leaves out.
		for _, device := range vm.BootOrder {
			if device == "cdrom" && vm.Image != "" {
				return c.Start(vm.Image)
			} else if device == "disk" {
				return c.Start("")
			}
		}
		if len(vm.BootOrder) > 0 {
			return fmt.Errorf("the VM cannot boot from %v", vm.BootOrder)
		}
		return c.Start("")
	}
	go func() {
		defer close(done)
		for range uptime.Every(t.Context(), 500*time.Millisecond) {
			switch vm, exists := b.sim.VM(guestUUID); {
			case !exists || vm.Power != vcenter.PoweredOn:
				c.Kill()
			case vm.Ref != last.Ref || vm.PowerOns != last.PowerOns:
				t.Logf("the VM is powered on, with the boot order %v and the CD %q", vm.BootOrder, vm.Image)
				if err := powerOn(vm); err != nil {
					t.Error(err)
				}
				last = vm
			case !c.On():
				console := c.Console()
				t.Logf("the guest has powered off:\n%s", console[max(0, len(console)-2000):])
				b.sim.SetPower(vm.Ref, false)
			}
		}
	}()
	t.Cleanup(func() { <-done })
}
