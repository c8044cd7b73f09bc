package guests

import (
	"regexp"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// unsupportedSystems describes the guest IDs of vSphere whose usual installation cannot be protected.
var unsupportedSystems = []struct {
	guestID *regexp.Regexp
	problem string
}{
	{regexp.MustCompile(`^(freebsd|solaris|darwin|netware|dos|os2|eComStation|openServer|unixWare|vmkernel)`), "which is not Linux"},
	{regexp.MustCompile(`^(vmwarePhoton|coreos)`), "for which there is no package"},
	{regexp.MustCompile(`^(rhel[2-8]|(centos|oracleLinux)[6-8]|sles1[0-2]|debian[4-9]|other(24x|26x|3x)Linux(64)?)(_64)?Guest$`), "whose usual kernel is too old"},
}

// unsupported returns why a VM cannot be protected according to vCenter, or "". Unless certain is set, only
// the guest can decide, because a VM's settings are often not changed when its system is upgraded.
func unsupported(vm vcenter.VM) (reason string, certain bool) {
	if vm.Windows {
		return "Redoubt does not protect Windows", true
	}
	for _, s := range unsupportedSystems {
		if s.guestID.MatchString(vm.GuestID) {
			return "vCenter gives its system as " + vm.GuestID + ", " + s.problem, false
		}
	}
	return "", false
}
