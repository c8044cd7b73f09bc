package libvirt

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	golibvirt "github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// NetworkProblem returns why no domain can start on a network, or "" if nothing is known against it.
func (c *Conn) NetworkProblem(ctx context.Context, name string) (problem string, err error) {
	err = c.call(ctx, "inspect network", name, func(l *golibvirt.Libvirt) error {
		n, err := l.NetworkLookupByName(name)
		var active int32
		if err == nil {
			active, err = l.NetworkIsActive(n)
		}
		if err != nil && !hasCode(err, golibvirt.ErrNoNetwork) {
			return err
		}
		if active == 0 {
			problem = "network " + name + " is not active"
			return nil
		}
		text, err := l.NetworkGetXMLDesc(n, 0)
		if err == nil {
			problem, err = missingBridge(text, func(name string) bool { return c.HasInterface(ctx, name) })
		}
		return err
	})
	return problem, err
}

// HasInterface reports whether a network interface exists, here or in libvirt's network namespace.
func (c *Conn) HasInterface(ctx context.Context, name string) bool {
	if _, err := net.InterfaceByName(name); err == nil {
		return true
	}
	table, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", c.peer(ctx))) // Without it, the first answer stands.
	return slices.Contains(strings.Fields(string(table)), name+":")
}

// missingBridge reports a network that stands for a bridge which the host lacks. libvirt shows
// such a network as active.
func missingBridge(xml string, exists func(name string) bool) (problem string, _ error) {
	var n libvirtxml.Network
	if err := n.Unmarshal(xml); err != nil || n.Forward == nil || n.Bridge == nil {
		return "", err
	}
	if n.Forward.Mode == "bridge" && n.Bridge.Name != "" && !exists(n.Bridge.Name) {
		problem = "network " + n.Name + " uses the bridge " + n.Bridge.Name + ", which does not exist"
	}
	return problem, nil
}
