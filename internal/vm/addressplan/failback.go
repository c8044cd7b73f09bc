package addressplan

import (
	"net/netip"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// FailbackWarnings names the files of a copy that have addresses of the secondary site. It leaves out
// what the machine already had at home, such as a name server at that site. more says that the list of
// files has been cut short.
func FailbackWarnings(home readdress.Facts, files []readdress.Mention, more bool) (warnings []string) {
	known := singles(slices.Concat(home.Gateways, home.NameServers))
	for _, p := range home.Addresses {
		known = append(known, single(p.Addr()))
	}
	for _, file := range files {
		var before []netip.Prefix
		if i := slices.IndexFunc(home.Mentions, func(m readdress.Mention) bool { return m.Where == file.Where }); i >= 0 {
			before = home.Mentions[i].Addresses
		}
		file = file.Keep(func(p netip.Prefix) bool { return !slices.Contains(known, p) && !slices.Contains(before, p) })
		if len(file.Addresses) > 0 {
			warnings = append(warnings, file.Where+" in the copy contains "+file.List()+" of the secondary site, which a failback takes home; put the home address back in that file")
		}
	}
	if more {
		warnings = append(warnings, "more files in the copy contain addresses of the secondary site than can be listed; search its /etc for them")
	}
	return warnings
}
