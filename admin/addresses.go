package admin

import (
	"cmp"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// FormatAddresses describes in one line what happens to the IP addresses of a machine.
func FormatAddresses(changes []*adminv1.AddressChange) string {
	labels := map[string]string{"gateway": "gateway ", "dns": "name server "}
	var parts []string
	for _, c := range changes {
		if c.Old == c.New {
			parts = append(parts, labels[c.Kind]+c.Old+" stays")
		} else {
			parts = append(parts, labels[c.Kind]+c.Old+" becomes "+c.New)
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "no static address is known")
}
