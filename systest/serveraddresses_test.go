package systest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/systest/lan"
	"github.com/redoubt-dr/redoubt/systest/serverbed"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// addressRules lead from homeNetwork to farNetwork.
var addressRules = map[string]string{
	"subnet.192.0.2.0/24": "198.51.100.0/25", "gateway.192.0.2.1": "198.51.100.126", "dns.192.0.2.1": "198.51.100.53",
	"subnet.10.1.0.0/24": "10.101.0.0/22", "address.10.2.0.7": "10.102.0.9",
	"subnet.10.3.0.0/24": "10.103.0.0/24", "subnet.2001:db8:3::/64": "2001:db8:103::/64",
}

// siteNetwork is a bridge, and what the guest of serverbed.AddNetworkManagers must have on it.
type siteNetwork struct {
	bridge    string
	host      string   // the host's addresses
	addresses []string // each with its interface
	routing   string   // the routes through gateways, and the name server
	byName    []string // the addresses of srv1.example.test
}

var (
	homeNetwork = siteNetwork{serverbed.Bridge, "10.1.0.1/24 10.2.0.1/24 10.3.0.1/24 2001:db8:3::1/64",
		[]string{"bond1 10.2.0.7/24", "enp0s3 192.0.2.7/24", "enp0s5 10.1.0.7/24", "enp0s8 10.3.0.7/24", "enp0s8 2001:db8:3::7/64"},
		"default via 192.0.2.1\n10.50.0.0/16 via 192.0.2.2\nnameserver 192.0.2.1", []string{"192.0.2.7", "2001:db8:3::7"}}
	// The host's address in 10.101.0.0/22 is out of the guest's reach with its old prefix length.
	farNetwork = siteNetwork{"far", "198.51.100.126/25 10.101.3.1/22 10.102.0.1/24 10.103.0.1/24 2001:db8:103::1/64",
		[]string{"bond1 10.102.0.9/24", "enp0s3 198.51.100.7/25", "enp0s5 10.101.0.7/22", "enp0s8 10.103.0.7/24", "enp0s8 2001:db8:103::7/64"},
		"default via 198.51.100.126\n10.50.0.0/16 via 198.51.100.2\nnameserver 198.51.100.53", []string{"198.51.100.7", "2001:db8:103::7"}}
)

func (n siteNetwork) guestAddresses() (all []netip.Addr) {
	for _, a := range n.addresses {
		all = append(all, netip.MustParsePrefix(strings.Fields(a)[1]).Addr())
	}
	return all
}

const hashNetworkFiles = "find /etc/network /etc/NetworkManager /etc/systemd/network /etc/netplan /etc/resolv.conf /etc/hosts -type f | sort | xargs sha256sum"

// A server with four network managers fails over to other subnets and back, and a plan updates DNS.
func TestServerGetsNewAddresses(t *testing.T) {
	virt.Require(t, "knotd", "nsupdate", "dig")
	b := newServerBed(t, "6.1", false)
	var hashes string
	b.step("configure", func() {
		b.addNetworkManagers()
		b.boot()
		b.installCommands()
		b.checkNetwork(homeNetwork)
	})
	b.step("protect", func() {
		if out := b.sh("redoubt server protect --yes --wait"); !strings.Contains(out, "/etc/hosts contains 192.0.2.7") {
			b.Errorf("the check does not name /etc/hosts:\n%s", out)
		}
		hashes = b.sh(hashNetworkFiles + " && sync")
		b.awaitPoint()
	})
	b.startNameServer()
	b.step("failover", func() {
		b.checkName(homeNetwork)
		mapping := []string{"vm", "map", "network.*=bridge:" + farNetwork.bridge}
		for key, value := range addressRules {
			mapping = append(mapping, key+"="+value)
		}
		b.atSite(mapping...)
		b.Log(b.atSite("plan", "dry-run", "site", "--kind", "unplanned"))
		b.computer.Kill()
		checkWire := b.watchFarNetwork()
		b.Log(b.atSite("plan", "run", "site", "--kind", "unplanned"))
		b.checkNetwork(farNetwork)
		b.checkName(farNetwork)
		checkWire()
	})
	b.step("failback", func() {
		b.atSite("plan", "commit", "site/1")
		b.bootRescue(b.computer)
		// The plan waits until the server runs at home.
		var out bytes.Buffer
		run := b.host.Command(b.ctx, filepath.Join(binDir, "redoubt"), "--socket", b.node.AdminSocket(), "plan", "run", "site", "--kind", "planned", "--direction", "failback")
		run.Stdout, run.Stderr = &out, &out
		b.must(run.Start())
		b.awaitRescue("Restarting from the server's disks.")
		b.awaitOff()
		b.boot()
		err := run.Wait()
		b.Log(out.String())
		b.must(err)
	})
	b.step("at home", func() {
		b.checkNetwork(homeNetwork)
		b.checkName(homeNetwork)
		if after := b.sh(hashNetworkFiles); after != hashes {
			b.Errorf("the files had the hashes\n%s\nand now have\n%s", hashes, after)
		}
	})
}

// A VM installs the same unit without joining a site. The test gives it the OEM strings, as a runner would.
func TestPreparedGuestGetsNewAddresses(t *testing.T) {
	virt.Require(t, "mmdebstrap", "mkfs.vfat", "sfdisk", "depmod", "make")
	b := &serverBed{bed: &bed{T: t, ctx: accepting(t), dir: t.TempDir()}, host: virt.NewHost(t)}
	b.lan, b.computer = serverbed.NewNetwork(b.host), serverbed.NewComputer(b.host, 1, false)
	var err error
	b.kernelRoot, err = b.computer.Install(b.ctx, "6.1")
	b.must(err)
	b.step("prepare", func() {
		b.boot()
		b.installPrograms()
		b.addNetworkManagers()
		b.Log(b.sh("cp --remove-destination /dev/shm/redoubt /usr/bin && redoubt vm prepare-guest && sync"))
		if facts := b.sh("cat " + readdress.FactsFile); !strings.Contains(facts, `"unit":true`) || !strings.Contains(facts, `"2001:db8:3::7/64"`) {
			b.Error("the host would read", facts)
		}
	})
	b.step("copy", func() {
		b.computer.Kill()
		rules, err := readdress.Parse(addressRules)
		b.must(err)
		for _, s := range rules.OEMStrings() {
			b.computer.Args = append(b.computer.Args, "-smbios", "type=11,value="+s)
		}
		b.host.Run("sh", "-ec", "for tap in $(ls /sys/class/net/$0/brif); do ip link set $tap master $1; done", homeNetwork.bridge, farNetwork.bridge)
		checkWire := b.watchFarNetwork()
		b.must(b.computer.Start(""))
		b.checkNetwork(farNetwork)
		b.lan = serverbed.Network{Host: b.host, Bridge: farNetwork.bridge, Addr: farNetwork.byName[0]}
		b.sh("systemctl daemon-reload && systemctl restart " + readdress.Unit + " NetworkManager systemd-networkd")
		b.checkNetwork(farNetwork)
		checkWire()
	})
	b.step("remove", func() {
		b.sh("test -s " + readdress.FactsFile + " && redoubt vm prepare-guest --remove && ! find /etc/systemd " + readdress.FactsFile + " 2>/dev/null | grep redoubt-addresses")
	})
}

// addNetworkManagers prepares the running server and both networks.
func (b *serverBed) addNetworkManagers() {
	b.must(b.computer.AddNetworkManagers(b.ctx, b.kernelRoot))
	b.host.Run("ip", "link", "add", farNetwork.bridge, "address", "02:00:00:00:00:02", "up", "promisc", "on", "type", "bridge", "mcast_snooping", "0")
	for _, n := range []siteNetwork{homeNetwork, farNetwork} {
		b.host.Run("sh", "-ec", "for address in $1; do ip address add $address dev $0; done", n.bridge, n.host)
	}
}

// checkNetwork waits until the guest answers at each of its addresses, and requires that it has no others.
func (b *serverBed) checkNetwork(n siteNetwork) {
	b.Helper()
	guest := serverbed.Network{Host: b.host, Bridge: n.bridge}
	for _, a := range n.guestAddresses() {
		guest.Addr = a.String()
		b.awaitBoot(guest)
	}
	got, err := b.try(guest, `ip -o address show scope global | awk '{ print $2, $4 }' | sort; ip route | grep via | cut -d' ' -f1-3; cat /etc/resolv.conf`)
	if want := strings.Join(n.addresses, "\n") + "\n" + n.routing; err != nil || got != want {
		b.Fatalf("the guest has\n%s\nwant\n%s\n%v", got, want, err)
	}
}

// checkName reaches the guest at the addresses that the name server gives.
func (b *serverBed) checkName(n siteNetwork) {
	b.Helper()
	found := strings.Fields(b.host.Run("dig", "@127.0.0.1", "+short", "srv1.example.test", "A", "srv1.example.test", "AAAA"))
	if !slices.Equal(found, n.byName) {
		b.Fatalf("the name has the addresses %v, want %v", found, n.byName)
	}
	for _, a := range found {
		_, err := b.try(serverbed.Network{Host: b.host, Bridge: n.bridge, Addr: a}, "grep -x srv1 /etc/hostname")
		b.must(err)
	}
}

// watchFarNetwork records the frames on that bridge. check requires that their headers have had each new
// address, and no old one.
func (b *serverBed) watchFarNetwork() (check func()) {
	wire, err := lan.InNamespace(b.host.Namespace(), func() (*os.File, error) {
		bridge, err := net.InterfaceByName(farNetwork.bridge)
		if err != nil {
			return nil, err
		}
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		everything := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
		return os.NewFile(uintptr(fd), "wire"), unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: everything, Ifindex: bridge.Index})
	})
	b.must(err)
	b.Cleanup(func() { wire.Close() })
	seen, done := map[netip.Addr]bool{}, make(chan struct{})
	sought := slices.Concat(homeNetwork.guestAddresses(), farNetwork.guestAddresses())
	go func() {
		defer close(done)
		frame := make([]byte, 80) // enough for the target of a neighbour solicitation
		for n, err := wire.Read(frame); err == nil; n, err = wire.Read(frame) {
			for _, a := range sought {
				if bytes.Contains(frame[:n], a.AsSlice()) {
					seen[a] = true
				}
			}
		}
	}()
	return func() {
		wire.Close()
		<-done
		got, want := slices.SortedFunc(maps.Keys(seen), netip.Addr.Compare), slices.SortedFunc(slices.Values(farNetwork.guestAddresses()), netip.Addr.Compare)
		if !slices.Equal(got, want) {
			b.Errorf("the network has carried the addresses %v, want %v", got, want)
		}
	}
}

// startNameServer runs Knot in the host's network namespace, and stores a plan that updates it.
func (b *serverBed) startNameServer() {
	const secret = "dGhlIGtleSBvZiB0aGlzIHRlc3QncyBuYW1lIHNlcnZlcg=="
	dir := filepath.Join(b.host.Dir, "dns")
	script, err := os.ReadFile("../packaging/plans/scripts/dns-update")
	b.must(err)
	config, err := os.ReadFile(b.node.Config())
	b.must(errors.Join(err, os.Mkdir(dir, 0o755)))
	for name, text := range map[string]string{
		"dns-update": string(script),
		"key":        `key "redoubt" { algorithm hmac-sha256; secret "` + secret + `"; };`,
		"example.test.zone": "$TTL 60\n@ SOA ns admin 1 60 60 60 60\n@ NS ns\nns A 127.0.0.1\n" +
			"srv1 A " + homeNetwork.byName[0] + "\nsrv1 AAAA " + homeNetwork.byName[1] + "\n",
		"knot.conf": fmt.Sprintf("server:\n  rundir: %[1]q\n  listen: 127.0.0.1@53\ndatabase:\n  storage: %[1]q\n"+
			"key:\n  - id: redoubt\n    algorithm: hmac-sha256\n    secret: %[2]s\nacl:\n  - id: update\n    key: redoubt\n    action: update\n"+
			"zone:\n  - domain: example.test\n    storage: %[1]q\n    acl: update\n", dir, secret),
		"plan.yaml": "version: 1\nname: site\nnode: t1\nstages: [{name: all, groups: [{name: srv1}], post: [{name: dns, script: dns-update, on_error: stop,\n" +
			"  args: [-s, 127.0.0.1, -k, " + dir + "/key, srv1, srv1.example.test]}]}]\n",
	} {
		b.must(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
	}
	knotd := b.host.Command(b.ctx, "knotd", "-c", dir+"/knot.conf")
	b.must(knotd.Start())
	b.Cleanup(func() { _ = knotd.Wait() }) // it is killed when the test ends
	b.node.Kill()
	b.must(errors.Join(os.WriteFile(b.node.Config(), fmt.Appendf(config, "\nscripts: %s\n", dir), 0o600), b.node.Start()))
	b.await("the node", func() error {
		_, err := b.tryAtSite("plan", "put", "--force", dir+"/plan.yaml")
		return err
	})
}
