package bootcheck

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/vm"
)

// skipInCopy is a drop-in that keeps a service from running in the copy, and changes nothing elsewhere.
const skipInCopy = comment + "[Service]\nExecCondition=/bin/sh -c '! grep -qsx \"" + vm.ServerCopyFamily + "\" /sys/class/dmi/id/product_family'\n"

var (
	datasourceList = regexp.MustCompile(`^["']?datasource_list["']?\s*:([^#]*)`)
	datasource     = regexp.MustCompile(`\w+`)
)

// cloudInit finds a cloud-init that is configured for one data source. It then runs even where that source
// is absent. With a longer list, it detects that it has no source, and disables itself.
func (s Server) cloudInit() []Problem {
	var sources []string
	for _, line := range s.lines("/etc/cloud/cloud.cfg", "/etc/cloud/cloud.cfg.d/*.cfg") {
		if m := datasourceList.FindStringSubmatch(line); m != nil {
			sources = slices.DeleteFunc(datasource.FindAllString(m[1], -1), func(name string) bool { return name == "None" })
		}
	}
	var missing []string
	for _, unit := range []string{"cloud-init-", "cloud-init", "cloud-config", "cloud-final"} { // The first is a prefix of several.
		if file := "/etc/systemd/system/" + unit + ".service.d/redoubt.conf"; !s.System.Has(file) {
			missing = append(missing, file)
		}
	}
	disabled := s.System.Has("/etc/cloud/cloud-init.disabled") || strings.Contains(s.System.Text("/proc/cmdline"), "cloud-init=disabled")
	if len(sources) != 1 || missing == nil || disabled {
		return nil
	}
	return []Problem{{Kind: CloudInit, Text: "cloud-init may not find its data source " + sources[0] + " in the copy, and would then replace the SSH host keys and set up the default account again",
		Fix: "keep cloud-init from running in the copy, with drop-ins in /etc/systemd/system",
		Apply: func(context.Context) (err error) {
			for _, file := range missing {
				err = errors.Join(err, s.write(file, skipInCopy))
			}
			return err
		}}}
}
