package rescue

import (
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
)

const (
	// Argument makes redoubtd the main program of a rescue image.
	Argument = "rescue-system"
	// OptionsFile is where the image has its Options, as JSON.
	OptionsFile = "/etc/redoubt-rescue.json"
	// VolumeLabel is the label of the image, by which its boot medium is recognised.
	VolumeLabel = "REDOUBT_RESCUE"
)

// Options are the answers that are built into an image. The console asks for what is missing.
type Options struct {
	Built   time.Time
	Token   string
	Group   string // empty: the host's only server group
	Relays  []string
	Network Network
	// Disks maps names in the group to the serial numbers or WWIDs of disks that may be overwritten.
	Disks map[string]string
	// Yes skips the confirmation if each disk is the server's own, blank, or in Disks.
	Yes bool
	// Managed says that a node controls the computer's power and boot order. The rescue system then
	// keeps trying to join, with each of Networks in turn, and powers off after the failback.
	Managed  bool
	Networks []Network
}

func refuse(op, hint, format string, v ...any) error {
	return &redoubt.Error{Op: op, Err: redoubt.NewRemoteError(fmt.Sprintf(format, v...), redoubt.ErrState), Hint: hint}
}
