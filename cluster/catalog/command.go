package catalog

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// Command is a change of the catalog. A command that is refused changes
// nothing; its verdict depends on the catalog and its own fields only, never
// on a clock or a random number. Each command also has a row in commandTypes and
// a method code, which describes its body (see coder).
type Command interface {
	kind() kind
	check() error                // what can be judged without the catalog
	apply(s *state) (any, error) // all or nothing
}

// Name is the command's name, such as CommitSegments; nil is Checkpoint.
func Name(c Command) string {
	if c == nil {
		return kindCheckpoint.String()
	}
	return c.kind().String()
}

// Validate returns ErrInvalid for a command that no catalog would take: what can be
// judged without one.
func Validate(c Command) error { return reword(c.check()) }

// ClientID names one run of one node. Serials count its proposals from 1.
type ClientID [16]byte

// Envelope is a command as it stands in the Raft log:
//
//	 0      2    3    4        20        28       36          n-4   n
//	+------+----+----+---------+---------+--------+-----------+-----+
//	| "RC" | v1 |kind| client  | serial  | floor  | body      | CRC |
//	+------+----+----+---------+---------+--------+-----------+-----+
//
// floor: the client has the answers of all serials below it. CRC: CRC32C of
// everything before it. Numbers are big endian.
type Envelope struct {
	Client ClientID
	Serial uint64
	Floor  uint64
	Cmd    Command // nil for a checkpoint
}

const (
	commandVersion  = 1
	envelopeHeadLen = 36
	// MaxCommand bounds an encoded command, in bytes.
	MaxCommand = 4 << 20
)

// EncodeEnvelope returns the log entry. Nothing is checked, also not MaxCommand.
func EncodeEnvelope(v Envelope) []byte {
	k := kindCheckpoint
	if v.Cmd != nil {
		k = v.Cmd.kind()
	}
	cd := coder{b: make([]byte, 0, 512)}
	cd.put('R', 'C', commandVersion, uint8(k))
	cd.proposal(&v)
	cd.writeBody(v.Cmd)
	return binary.BigEndian.AppendUint32(cd.b, redoubt.Checksum(cd.b))
}

// proposal codes the fields that identify a proposal.
func (cd *coder) proposal(v *Envelope) {
	cd.array(v.Client[:])
	cd.u64(&v.Serial)
	cd.u64(&v.Floor)
}

// writeBody writes the fields of a command; a checkpoint has none.
func (cd *coder) writeBody(c Command) {
	switch c := c.(type) {
	case nil:
	case CommitSegments: // This is most of the log, and a direct call allocates nothing.
		c.code(cd)
	default:
		cd.b = commandTypes[c.kind()].append(cd.b, c)
	}
}

// IsCheckpoint reports whether the log entry is a checkpoint of the log
// verifier; it reads the head only.
func IsCheckpoint(b []byte) bool { return hasKind(b, kindCheckpoint) }

// IsCommit reports whether the log entry commits segments; it reads the head only.
func IsCommit(b []byte) bool { return hasKind(b, kindCommitSegments) }

func hasKind(b []byte, k kind) bool {
	return bytes.HasPrefix(b, []byte{'R', 'C', commandVersion, uint8(k)})
}

// DecodeEnvelope reads a log entry. Damage is ErrCorrupt, what this version does
// not know ErrVersion.
func DecodeEnvelope(b []byte) (Envelope, error) {
	var v Envelope
	bad := func(cause error) (Envelope, error) { return Envelope{}, fail("decode command", "", cause, "") }
	if len(b) < envelopeHeadLen+4 || len(b) > MaxCommand || string(b[:2]) != "RC" {
		return bad(fmt.Errorf("the data is not a catalog command: %w", redoubt.ErrCorrupt))
	}
	if b[2] > commandVersion {
		return bad(fmt.Errorf("the command has format %d: %w", b[2], redoubt.ErrVersion))
	}
	n := len(b) - 4
	if binary.BigEndian.Uint32(b[n:]) != redoubt.Checksum(b[:n]) || b[2] != commandVersion {
		return bad(fmt.Errorf("the command has a wrong checksum: %w", redoubt.ErrCorrupt))
	}
	readBody := commandTypes[b[3]].read
	if readBody == nil {
		return bad(fmt.Errorf("%v: %w", kind(b[3]), redoubt.ErrVersion))
	}
	cd := newDecoder(b[4:n])
	cd.proposal(&v)
	v.Cmd = readBody(cd)
	if err := cd.done(); err != nil {
		return bad(err)
	}
	return v, nil
}

func invalid(op, object, why string) error {
	return fail(op, object, fmt.Errorf("%s: %w", why, redoubt.ErrInvalid), "")
}
