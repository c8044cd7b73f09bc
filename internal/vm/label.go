package vm

import "github.com/beevik/etree"

// DeviceLabel returns what distinguishes a device of a domain from others of its kind, or "".
func DeviceLabel(device *etree.Element) string {
	for _, at := range [][2]string{{"mac", "address"}, {"target", "dev"}, {"target", "name"}, {"target", "dir"}, {".", "type"}, {".", "model"}, {"model", "type"}} {
		if e := device.FindElement(at[0]); e != nil && e.SelectAttrValue(at[1], "") != "" {
			return e.SelectAttrValue(at[1], "")
		}
	}
	return ""
}
