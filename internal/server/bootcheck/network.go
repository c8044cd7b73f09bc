package bootcheck

import (
	"context"
	"fmt"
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
			Apply: func(context.Context) error { return s.edit(file, func(string) string { return link }) }})
	}
	return problems
}

func (s Server) isPinned(nic server.NIC) bool {
	for _, file := range s.System.Glob("/etc/systemd/network/*.link", "/run/systemd/network/10-netplan-*.link") {
		keys := map[string]string{"Driver": "virtio_net"}
		for _, line := range s.lines(file) {
			key, value, _ := strings.Cut(line, "=")
			keys[strings.TrimSpace(key)] = strings.TrimSpace(value)
		}
		byMAC := strings.Contains(strings.ToLower(keys["MACAddress"]+keys["PermanentMACAddress"]), nic.MAC)
		fitsCopy := keys["Driver"] == "virtio_net" && keys["Path"] == ""
		if byMAC && fitsCopy && keys["Name"] == nic.Name {
			return true
		}
	}
	return slices.ContainsFunc(s.lines("/etc/udev/rules.d/*.rules"), func(rule string) bool {
		anyDriver := !strings.Contains(strings.ReplaceAll(rule, `DRIVERS=="?*"`, ""), "DRIVERS")
		return anyDriver && strings.Contains(rule, `ATTR{address}=="`+nic.MAC+`"`) && strings.Contains(rule, `NAME="`+nic.Name+`"`)
	})
}
