package libvirt

import (
	"context"
	"slices"
	"strconv"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"
)

// LacksReconnect reports whether d has an export on socket without a <reconnect> element.
func LacksReconnect(d *libvirtxml.Domain, socket string) bool {
	return slices.ContainsFunc(d.Devices.Disks, func(k libvirtxml.DomainDisk) bool {
		return IsExport(k.Source, socket) && k.Source.Network.Reconnect == nil
	})
}

// AddReconnect adds <reconnect> to the exports on socket in a domain's definition, if libvirt knows
// the element. A machine that was protected before an upgrade of libvirt lacks it.
//
// libvirt can only replace a definition as a whole. So that a move in progress is not undone,
// nothing is changed unless the definition has exactly the given exports.
func (c *Conn) AddReconnect(ctx context.Context, name, socket string, exports []string) error {
	v, err := c.Versions(ctx)
	if err != nil || !v.HasReconnect() {
		return err
	}
	return c.Edit(ctx, name, func(doc *etree.Document) (bool, error) { return addReconnect(doc, socket, exports), nil })
}

// addReconnect changes a definition, and reports whether the result is to replace it.
func addReconnect(doc *etree.Document, socket string, exports []string) (changed bool) {
	var found []string
	for _, source := range doc.FindElements("/domain/devices/disk/source[@protocol='nbd']") {
		if host := source.SelectElement("host"); host == nil || host.SelectAttrValue("socket", "") != socket {
			continue
		}
		found = append(found, source.SelectAttrValue("name", ""))
		if source.SelectElement("reconnect") == nil {
			source.CreateElement("reconnect").CreateAttr("delay", strconv.Itoa(reconnectSeconds))
			changed = true
		}
	}
	slices.Sort(found)
	return changed && slices.Equal(found, slices.Sorted(slices.Values(exports)))
}
