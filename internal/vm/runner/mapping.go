package runner

import (
	"cmp"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Mapping says what a machine gets at this site in place of what it has at home. What it
// does not name stays as it is. docs/guides/runners.md has the keys.
type Mapping map[string]string

const defaultLimit = 5 * time.Minute

// Check refuses keys and values that mean nothing.
func (m Mapping) Check() error {
	for key, value := range m {
		if ok, want := valid(key, value); !ok || value == "" || !isShortLine(key+value) {
			return &redoubt.Error{Op: "set the mapping", Object: strconv.Quote(key + "=" + value), Err: redoubt.ErrInvalid, Hint: want}
		}
	}
	return nil
}

func isShortLine(s string) bool { return len(s) <= 4096 && !strings.ContainsFunc(s, unicode.IsControl) }

// validSubnet reports whether s is a host's address in an IPv4 network that has room for guests.
func validSubnet(s string) bool {
	p, err := netip.ParsePrefix(s)
	if err != nil || !p.Addr().Is4() {
		return false
	}
	isHost := p != p.Masked() && p.Contains(p.Addr().Next())
	return isHost && p.Bits() >= 16 && p.Bits() <= 29
}

// inRange reports whether s is a number from low to high, without a sign or leading zeros.
func inRange(s string, low, high int) bool {
	n, _ := strconv.Atoi(s)
	return strconv.Itoa(n) == s && low <= n && n <= high
}

func valid(key, value string) (ok bool, want string) {
	switch family, of, _ := strings.Cut(key, "."); {
	case family == "network":
		return of != "" && value != "bridge:", "set network.NAME to a libvirt network, to bridge:NAME or to none"
	case readdress.IsKey(key):
		return readdress.Valid(key, value)
	case key == testAddressesKey:
		return value == "old" || value == "new", "write old to keep the addresses from home in test failovers, or new to apply the address rules"
	case family == "path":
		return path.IsAbs(of) && path.IsAbs(value), "both paths must be absolute, as in path./srv/iso=/mnt/iso"
	case family == "cpu", family == "machine":
		return of != "", family + ".NAME=OTHER starts the VM with the CPU model or machine type OTHER instead of NAME, and '" + family + ".*=OTHER' uses OTHER whatever the original was"
	case family == "hyperv":
		return slices.Contains(enlightenments, of) && value == "off", "hyperv.NAME=off drops a Hyper-V enlightenment; the names are " + strings.Join(enlightenments, ", ")
	case key == "vmid", key == "test.vmid":
		return inRange(value, firstVMID, lastVMID), "give a Proxmox VM ID from 100 to 999999999"
	case family == "vlan":
		return of != "" && (value == "none" || inRange(value, 1, 4094)), "set vlan.OLD to a VLAN tag from 1 to 4094, or to none; OLD is a tag, or the bridge or server's card of an untagged network"
	case key == "emulator":
		return path.IsAbs(value), "give the absolute path of QEMU on the runners"
	case key == "type":
		return value == "kvm" || value == "qemu", "the type must be kvm, or qemu for emulation"
	case key == "memory":
		size, err := config.ParseSize(value)
		return err == nil && size >= config.MiB, "give the most memory that a VM gets, such as 16GiB"
	case key == "cpus":
		n, err := strconv.Atoi(value)
		return err == nil && n > 0, "give the largest number of CPUs that a VM gets, such as 8"
	case key == "runner":
		return redoubt.ValidName("runner", value) == nil, "run redoubt vm check to list the runners (the hypervisors that can start the VM)"
	case key == "ready":
		return Proof(value).valid(), "the boot check must be agent, port:[ADDRESS:]PORT, serial:TEXT, mount:PATH, write or running"
	case key == "ready.limit":
		d, err := timeline.ParseSpan(value)
		return err == nil && d > 0, "give a duration, such as 10m"
	case key == "test.subnet":
		return value == "none" || validSubnet(value),
			"give the runner's address in the test network with a prefix from /16 to /29, such as 10.0.0.1/24, or none"
	}
	return false, "the keys are network.NAME, path.PATH, cpu.MODEL, machine.TYPE, hyperv.NAME, vlan.OLD, vmid, test.vmid, emulator, type, memory, cpus, runner, ready, ready.limit, test.subnet, test.addresses, " + readdress.Keys
}

// NamesFiles reports whether it has runners run a program, or show a file to a guest.
func (m Mapping) NamesFiles() bool {
	for key := range m {
		if key == "emulator" || strings.HasPrefix(key, "path.") {
			return true
		}
	}
	return false
}

// ReadyLimit returns how long a boot may take.
func (m Mapping) ReadyLimit() time.Duration {
	d, _ := timeline.ParseSpan(m["ready.limit"])
	return cmp.Or(d, defaultLimit)
}

// of returns what stands for a network, a CPU model or a machine type; empty: itself.
func (m Mapping) of(family, name string) string { return cmp.Or(m[family+"."+name], m[family+".*"]) }

// path maps a file by itself or by the nearest folder above it that is named.
func (m Mapping) path(home string) (here string, ok bool) {
	home = path.Clean("/" + home)
	for dir := home; ; dir = path.Dir(dir) {
		if to := cmp.Or(m["path."+dir], m["path."+dir+"/"]); to != "" {
			return path.Join(to, strings.TrimPrefix(home, dir)), true
		}
		if dir == "/" {
			return home, false
		}
	}
}

// mapCommand returns the command that sets a key of the mapping.
func mapCommand(key, value string) string { return "redoubt vm map " + shell.Quote(key+"="+value) }
