package appliance

import (
	"errors"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

// The daemon sends one request at a time, and the agent answers each with one reply, encoded with gob.
// The agent begins with an empty reply, to show that it is ready.

const (
	portName = "org.redoubt.files"

	maxData    = 1 << 20 // bytes of content, or of names and link targets, in a reply
	maxEntries = 1000    // in a reply
	maxReply   = 2 << 20 // bytes of an encoded reply
)

type operation int

const (
	opStat       operation = iota + 1
	opList                 // list the entries after request.After
	opRead                 // read from request.Offset on
	opUnmount              // stop using all drives
	opRefresh              // forget what was read from the drives
	opAttributes           // return the extended attributes
)

type request struct {
	Op     operation
	Drive  int
	Path   string // on an LVM drive, it starts with the name of a logical volume
	After  string
	Offset int64
}

type reply struct {
	Entries []guestfs.Info
	More    bool
	Pieces  []piece
	Next    int64 // the offset at which reading continues

	Attributes []guestfs.Attribute

	Error     string
	Condition int // an index into conditions
}

// piece is a part of a file's content.
type piece struct {
	Offset int64
	Data   []byte
}

// conditions are the errors that a reply can carry. The first stands for any other.
var conditions = []error{redoubt.ErrFailed, redoubt.ErrNotFound, redoubt.ErrInvalid, redoubt.ErrCorrupt}

func errorReply(err error) reply {
	r := reply{Error: err.Error()}
	for i, c := range conditions {
		if errors.Is(err, c) {
			r.Condition = i
		}
	}
	return r
}

func (r *reply) err() error {
	if r.Error == "" {
		return nil
	}
	return redoubt.NewRemoteError(oneLine(r.Error), conditions[min(max(r.Condition, 0), len(conditions)-1)])
}

// oneLine makes the output of a program fit into an error message.
func oneLine(text string) string {
	const limit = 1000
	text = strings.Join(strings.Fields(text), " ")
	return strings.ToValidUTF8(text[:min(len(text), limit)], "?")
}

// driveLabel returns the name of a drive in /dev/disk/guestfs. libguestfs allows only letters.
func driveLabel(drive int) string {
	return string([]byte{'v', 'a' + byte(drive/26), 'a' + byte(drive%26)})
}
