package hardware

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// IsCopy reports whether the computer is a VM that a runner has started from a Definition.
func (s System) IsCopy() bool {
	return s.Text("/sys/class/dmi/id/product_family") == vm.ServerCopyFamily
}

// placeholder matches, in lower case, what manufacturers put into every computer of a model. It
// includes each text without a digit, such as "To be filled by O.E.M.".
var placeholder = regexp.MustCompile(`^(\D*|.{0,3}|[01f. -]*|0?123456.*|(03000200-0400-0500|00020003-0004-0005)-0006-000700080009|` +
	`(4c4c4544|44454c4c)-0000-(2010|1020)-8020-80c04f202020|10000000-0000-8000-0040-000000000000|.*-1234567890)$`)

// ID identifies the computer by its firmware's UUID, or else by a serial number, or else by the lowest
// permanent MAC address. In the last case the network drivers must have been loaded.
func (s System) ID() (string, error) {
	for _, source := range []struct{ kind, file string }{
		{"uuid", "/sys/class/dmi/id/product_uuid"},
		{"uuid", "/sys/hypervisor/uuid"},
		{"serial", "/sys/class/dmi/id/product_serial"},
		{"board", "/sys/class/dmi/id/board_serial"},
		{"serial", "/sys/firmware/devicetree/base/serial-number"},
	} {
		text, err := os.ReadFile(s.Path(source.file))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the next source would give another ID
			return "", &redoubt.Error{Op: "identify this computer", Err: err, Hint: "run the command as root"}
		}
		if id := strings.ToLower(identifier(string(text))); !placeholder.MatchString(id) {
			return source.kind + ":" + id, nil
		}
	}
	var macs []string
	for _, nic := range s.nics() {
		const random = "1" // NET_ADDR_RANDOM
		dir := netDir + nic.Name
		if s.Text(dir+"/addr_assign_type") != random && s.resolve(dir+"/device/subsystem").Name() != "usb" {
			macs = append(macs, nic.MAC)
		}
	}
	if len(macs) == 0 {
		return "", &redoubt.Error{Op: "identify this computer", Err: fmt.Errorf("it has no UUID, serial number or permanent MAC address: %w", redoubt.ErrNotFound),
			Hint: "set a system UUID in the firmware or the hypervisor"}
	}
	return "mac:" + slices.Min(macs), nil
}
