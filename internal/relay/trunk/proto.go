package trunk

import (
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/ship"
)

func newConn(c net.Conn, writeTimeout time.Duration) *wire.Conn {
	return wire.NewConn(c, wire.Options{Tag: wire.Tag{'T', 'R', 'N', 'K'}, MaxBody: maxPiece, WriteTimeout: writeTimeout, ErrorFrame: frameError, Op: "forward writes to"})
}

// Types of frames; docs/internals/formats/trunk.md has their bodies.
const (
	frameHello uint8 = iota + 1
	frameWelcome
	frameError
	frameOpen
	frameClose
	frameEnd
	framePiece
	frameFirstPiece // begins a new stream of zstd
	frameReport
	frameClaim
	frameGrant
	frameAlive
)

// Caps in bytes that both ends hold to.
const (
	blockSize = 4 << 10
	maxPiece  = 256<<10 + blockSize // expanded: the largest write, and an outline
	maxName   = 255
	maxFrame  = ship.MaxWarrant + 1<<10
	maxWeight = 40 << 20  // of a delta
	window    = 256 << 20 // weight of all deltas that a gateway holds for a relay
)

// maxSlots bounds a ring to 8 GiB, and its index to about 80 MB.
const maxSlots = 2 << 20

const (
	helloTimeout = 5 * time.Second
	// An idle relay sends few heartbeats, because nothing waits for the gateway to notice its loss.
	heartbeatInterval = 10 * time.Second
	relayTimeout      = 3 * heartbeatInterval
)

// weight is the memory in bytes that a gateway needs for a flat delta.
func weight(size, entries int) int { return 1<<10 + size + 256*entries }

type frame struct {
	typ  uint8
	body []byte
}

// laneFrame returns a frame whose body begins with the number of a lane.
func laneFrame(typ uint8, lane uint64, rest []byte) frame {
	return frame{typ, append(wire.AppendUvarints(nil, lane), rest...)}
}

// appendSized appends p behind its length.
func appendSized[T ~string | ~[]byte](b []byte, p T) []byte {
	return append(wire.AppendUvarints(b, uint64(len(p))), p...)
}

// ringState is the body of hello and welcome: the ring as that end knows it.
type ringState struct {
	ID    string `json:"ring"`
	Slots uint64 `json:"slots"`
	Added uint64 `json:"added"` // blocks so far; the next one gets slot Added % Slots
	// Links says, in a welcome, that the gateway takes a delta's link behind its seal.
	Links bool `json:"links,omitempty"`
}

// report is the state of a lane, as the gateway sends it to the relay.
type report struct {
	committed, whole redoubt.LSN
	freed            int  // weight that it has handed on since the last report
	shared           bool // the host is under a limit of its site's link
}

func (r report) append(b []byte, lane uint64) []byte {
	last := uint64(r.freed) << 1
	if r.shared {
		last |= 1
	}
	return wire.AppendUvarints(b, lane, uint64(r.committed), uint64(r.committed-r.whole), last)
}

func readReport(f *wire.Fields) (lane uint64, r report) {
	lane, r.committed = f.Uvarint(), redoubt.LSN(f.Uvarint())
	r.whole = r.committed - redoubt.LSN(f.Uvarint())
	last := f.Int(window<<1 | 1)
	r.freed, r.shared = last>>1, last&1 == 1
	return lane, r
}
