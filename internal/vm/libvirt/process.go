package libvirt

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// ProcessID returns the ID of a running domain's QEMU, or 0 if this process cannot see it.
// libvirt has no call for that.
func ProcessID(name, uuid string) int {
	// Each failure leads to an empty command line.
	text, _ := os.ReadFile("/run/libvirt/qemu/" + name + ".pid")
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if !strings.Contains(string(command), uuid) {
		return 0
	}
	return pid
}
