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
		_, ours := ExportOf(k.Source, socket)
		return ours && k.Source.Network.Reconnect == nil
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
	old, err := c.WholeXML(ctx, name)
	if err != nil {
		return err
	}
	text, err := withReconnect(old, socket, exports)
	if err != nil || text == "" {
		return err
	}
	return c.Redefine(ctx, name, old, text)
}

// withReconnect returns the changed definition, or "" if it is to stay as it is.
func withReconnect(text, socket string, exports []string) (string, error) {
	doc := etree.NewDocument()
	doc.WriteSettings.CanonicalText, doc.WriteSettings.CanonicalAttrVal = true, true // keeps line ends
	if err := doc.ReadFromString(text); err != nil {
		return "", err
	}
	var found []string
	changed := false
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
	if !changed || !slices.Equal(found, slices.Sorted(slices.Values(exports))) {
		return "", nil
	}
	return doc.WriteToString()
}
