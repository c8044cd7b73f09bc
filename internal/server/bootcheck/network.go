package bootcheck

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/server"
)

// nicNames checks that the interfaces keep their names, to which the network configuration refers.
func (s Server) nicNames() (problems []Problem) {
	for _, nic := range s.Hardware.NICs {
		if s.isPinned(nic) {
			continue
		}
		file := "/etc/systemd/network/70-redoubt-" + strings.ReplaceAll(nic.MAC, ":", "") + ".link"
		// The driver keeps the file from applying to bonds and VLANs, which have the same address.
		link := fmt.Sprintf("%s[Match]\nMACAddress=%s\nDriver=virtio_net\n\n[Link]\nName=%s\n", comment, nic.MAC, nic.Name)
		problems = append(problems, Problem{Kind: NICName, Text: fmt.Sprintf("network interface %s may get another name in the copy, and then no address", nic.Name),
			Fix:   "tie the name to the MAC address in " + file,
			Apply: func(context.Context) error { return s.write(file, link) }})
	}
	return problems
}

// nicDrivers finds profiles of systemd-networkd that apply to an interface only with its present driver.
// cloud-init writes them on Azure, through netplan.
func (s Server) nicDrivers() (problems []Problem) {
	for _, file := range s.System.Glob("/etc/systemd/network/*.network", "/run/systemd/network/*.network") {
		keys, dropIn := s.unitKeys(file), "/etc/systemd/network/"+path.Base(file)+".d/redoubt.conf"
		i := slices.IndexFunc(s.Hardware.NICs, func(nic server.NIC) bool { return keys.hasMAC(nic) || keys["Name"] == nic.Name })
		if i < 0 || keys.fitsVirtio() || s.System.Has(dropIn) {
			continue
		}
		// A drop-in would turn the list of excluded drivers into one that the server's own card does not match.
		if strings.HasPrefix(keys["Driver"], "!") {
			problems = append(problems, Problem{Kind: NICName, Text: fmt.Sprintf("%s does not configure %s with the driver virtio_net, so it would have no address in the copy", file, s.Hardware.NICs[i].Name),
				Hint: "change Driver=" + keys["Driver"] + " so that it does not exclude virtio_net"})
			continue
		}
		problems = append(problems, Problem{Kind: NICName, Text: fmt.Sprintf("%s configures %s only with the driver %s, so it would have no address in the copy", file, s.Hardware.NICs[i].Name, keys["Driver"]),
			Fix:   "add the driver virtio_net in " + dropIn,
			Apply: func(context.Context) error { return s.write(dropIn, comment+"[Match]\nDriver=virtio_net\n") }})
	}
	return problems
}

// unitKeys are the settings of a .link or .network file.
type unitKeys map[string]string

func (s Server) unitKeys(file string) unitKeys {
	keys := unitKeys{}
	for _, line := range s.lines(file) {
		key, value, _ := strings.Cut(line, "=")
		keys[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}
	return keys
}

func (k unitKeys) hasMAC(nic server.NIC) bool {
	return strings.Contains(strings.ToLower(k["MACAddress"]+k["PermanentMACAddress"]), nic.MAC)
}

func (k unitKeys) fitsVirtio() bool {
	patterns, inverted := strings.CutPrefix(k["Driver"], "!")
	return patterns == "" || inverted != slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		ok, _ := path.Match(pattern, "virtio_net") // A bad pattern matches nothing.
		return ok
	})
}

func (s Server) isPinned(nic server.NIC) bool {
	for _, file := range s.System.Glob("/etc/systemd/network/*.link", "/run/systemd/network/10-netplan-*.link") {
		keys := s.unitKeys(file)
		if keys.hasMAC(nic) && keys.fitsVirtio() && keys["Path"] == "" && keys["Name"] == nic.Name {
			return true
		}
	}
	return slices.ContainsFunc(s.lines("/etc/udev/rules.d/*.rules"), func(rule string) bool {
		anyDriver := !strings.Contains(strings.ReplaceAll(rule, `DRIVERS=="?*"`, ""), "DRIVERS")
		return anyDriver && strings.Contains(rule, `ATTR{address}=="`+nic.MAC+`"`) && strings.Contains(rule, `NAME="`+nic.Name+`"`)
	})
}
