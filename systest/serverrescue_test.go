package systest

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/serverbed"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// An image without built-in answers boots, finds its drivers, gets an address by DHCP, and joins.
func TestServerRescueImage(t *testing.T) {
	virt.Require(t, "mmdebstrap", "dnsmasq", "grub-mkrescue")
	b := &serverBed{bed: &bed{T: t, ctx: accepting(t)}, host: virt.NewHost(t)}
	serverbed.NewNetwork(b.host)
	b.computer = serverbed.NewComputer(b.host, 1, false)
	root, err := b.computer.Install(b.ctx, "6.1")
	b.must(err)
	b.startSite()
	dir := b.computer.Dir
	dhcp := b.host.Command(b.ctx, "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--leasefile-ro", "--port=0", "--no-ping", "--interface="+serverbed.Bridge, "--dhcp-range=192.0.2.50,192.0.2.50")
	b.must(dhcp.Start())
	t.Cleanup(func() { _ = dhcp.Wait() }) // it is killed when the test ends
	b.step("join", func() {
		b.host.Run(filepath.Join(binDir, "redoubt"), "join", "--config", dir+"/config", "--identity", dir+"/id", b.token(b.node, "--name", serverName))
		b.atSite("server", "rescue-image", dir+"/rescue.iso", "--force", "--root", root)
		b.computer.Kill()
		b.must(b.computer.Start(dir + "/rescue.iso"))
		b.awaitRescue("Enter a token")
		b.must(b.computer.Type(b.token(b.node, "--role", "rescue", "--name", serverName)))
		b.awaitRescue("press Enter for dhcp")
		b.must(b.computer.Type(""))
		b.awaitRescue("as srv1, at 192.0.2.50:")
		b.awaitRescue("0 matching server groups")
	})
}

// failBackThroughRescue restores the server on a computer that is off, after a committed failover. It
// leaves that computer off, because it does not restart after a boot from a CD.
func (b *serverBed) failBackThroughRescue(to *serverbed.Computer) {
	b.Helper()
	b.bootRescue(to)
	b.atSite("reverse", serverName, "--wait")
	b.Log(b.atSite("failback", serverName))
	b.awaitRescue("Restarting from the server's disks.")
	b.awaitOff()
}

// bootRescue starts a computer from a rescue image, and waits until it is ready for the failback.
func (b *serverBed) bootRescue(to *serverbed.Computer) {
	b.Helper()
	iso := filepath.Join(to.Dir, "rescue.iso")
	b.atSite("server", "rescue-image", iso, "--force", "--root", b.kernelRoot, "--address", "192.0.2.9/24",
		"--yes", "--token", b.token(b.node, "--role", "rescue", "--name", serverName))
	b.computer = to
	to.Kill()
	b.must(to.Start(iso))
	b.awaitRescue("Ready. On a node, run:")
}

// awaitRescue waits for a text on the console of the rescue system.
func (b *serverBed) awaitRescue(text string) {
	b.Helper()
	b.await(text, func() error {
		on, console := b.computer.On(), b.computer.Console()
		if strings.Contains(console, text) {
			return nil
		}
		if asksAgain := strings.Contains(console, "same token again") || strings.Contains(console, "NAME=/dev/"); asksAgain || !on {
			b.Fatalf("the rescue system has stopped before %q", text)
		}
		return errors.New("the console does not show it")
	})
}
