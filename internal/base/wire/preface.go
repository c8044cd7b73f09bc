package wire

import (
	"encoding/binary"
	"fmt"
	"io"

	"github.com/redoubt-dr/redoubt"
)

// PrefaceLen is the size of the preface in bytes. Each side sends one before
// its first frame.
//
//	 0             6         8          12
//	+-------------+---------+----------+
//	| "RDWIRE"    | version | protocol |
//	+-------------+---------+----------+
const PrefaceLen = 12

const prefaceMagic = "RDWIRE"

// Version is the framing's version.
const Version = 1

// Tag is a protocol's four-letter name in the preface.
type Tag [4]byte

// WritePreface announces the protocol tag.
func WritePreface(w io.Writer, tag Tag) error {
	b := append(make([]byte, 0, PrefaceLen), prefaceMagic...)
	b = binary.LittleEndian.AppendUint16(b, Version)
	b = append(b, tag[:]...)
	_, err := w.Write(b)
	return err
}

// ReadPreface reads the peer's preface. It gives redoubt.ErrVersion if the peer
// is newer and redoubt.ErrCorrupt if it speaks something else.
func ReadPreface(r io.Reader, want Tag) error {
	var b [PrefaceLen]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return err
	}
	fail := func(err error, hint string) error {
		return &redoubt.Error{Op: "read the protocol header", Hint: hint, Err: err}
	}
	if string(b[:6]) != prefaceMagic {
		return fail(fmt.Errorf("the protocol header starts with %q, which is not Redoubt's: %w", b[:6], redoubt.ErrCorrupt), "the peer does not use a Redoubt protocol; check the address and port")
	}
	if v := binary.LittleEndian.Uint16(b[6:]); v > Version {
		return fail(fmt.Errorf("the peer uses protocol version %d, but this program supports only version %d: %w", v, Version, redoubt.ErrVersion), "upgrade Redoubt on this computer")
	} else if v != Version {
		return fail(fmt.Errorf("the protocol header has the invalid version %d: %w", v, redoubt.ErrCorrupt), "")
	}
	if Tag(b[8:12]) != want {
		return fail(fmt.Errorf("the peer uses the protocol %q instead of %q: %w", b[8:12], want[:], redoubt.ErrCorrupt), "check the address and port")
	}
	return nil
}
