package seed

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Reader reads a seed from its beginning to its end. It is for one goroutine. Damage is
// redoubt.ErrCorrupt, and so is an early end.
type Reader struct {
	Header
	Deltas    uint64 `json:"deltas"` // read so far
	Bytes     uint64 `json:"bytes"`  // of the file, read so far
	Encrypted bool   `json:"encrypted"`

	frames wire.Reader
	lock   *Lock       // nil if the seed is not encrypted, or has been unlocked
	key    *secret.Key // nil until then
}

// NewReader reads the header. redoubt.ErrInvalid: this is no seed.
func NewReader(in io.Reader) (*Reader, error) {
	begin, err := io.ReadAll(io.LimitReader(in, int64(len(magic))))
	if err != nil {
		return nil, err
	}
	if string(begin) != magic {
		return nil, &redoubt.Error{Op: "read the seed file", Err: fmt.Errorf("the file is not a Redoubt seed: %w", redoubt.ErrInvalid), Hint: "run redoubt seed export on the protected host to create a seed"}
	}
	r := &Reader{Bytes: uint64(len(magic)), frames: wire.Reader{R: in, Max: MaxDelta}}
	typ, b, err := r.frame()
	if err != nil {
		return nil, err
	}
	r.Header, err = wire.DecodeJSON[Header](b)
	switch {
	case r.Version > encryptedVersion:
		return nil, &redoubt.Error{Op: "read the seed file", Err: fmt.Errorf("the seed has the unsupported format version %d: %w", r.Version, redoubt.ErrVersion), Hint: "upgrade Redoubt on this computer"}
	case err != nil || typ != frameHeader || r.Version < plainVersion:
		return nil, r.damaged("has no header")
	case r.Version == plainVersion:
		return r, nil
	}
	r.Encrypted, r.lock = true, newLock(r.Group, b)
	typ, r.lock.Key, err = r.frame()
	if err != nil {
		return nil, err
	} else if typ != frameKey {
		return nil, r.damaged("has no key")
	}
	return r, nil
}

// Unlock lets Next read an encrypted seed, with the key that the site returns for the seed's lock.
// It does nothing for other seeds.
func (r *Reader) Unlock(site func(*Lock) (secret.Key, error)) error {
	if r.lock == nil {
		return nil
	}
	key, err := site(r.lock)
	if err != nil {
		return err
	}
	r.lock, r.key = nil, &key
	return nil
}

// Next returns the next delta, for Parse, or io.EOF at the end of a seed that is complete.
func (r *Reader) Next() ([]byte, error) {
	if r.lock != nil {
		return nil, &redoubt.Error{Op: "read the seed file", Err: fmt.Errorf("the seed is encrypted: %w", redoubt.ErrDenied)}
	}
	typ, b, err := r.frame()
	if err != nil {
		return nil, err
	}
	if r.key != nil {
		b, err = r.key.Open(b, frameLabel(typ, r.Deltas))
	}
	switch {
	case err != nil:
		return nil, r.damaged("has been altered")
	case typ == frameDelta:
		r.Deltas++
		return b, nil
	case typ == frameEnd && len(b) == 8 && binary.LittleEndian.Uint64(b) == r.Deltas:
		return nil, io.EOF
	}
	return nil, r.damaged("has missing data")
}

// Verify reads and checks all that is left, and shows each delta's end to progress. In a seed that
// is still locked it finds accidental damage, but not deliberate changes.
func (r *Reader) Verify(ctx context.Context, progress func(bytes uint64)) error {
	if r.lock != nil {
		return r.verifyFrames(ctx, progress)
	}
	for ctx.Err() == nil {
		b, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if _, err := Parse(b, r.Deltas-1, r.Group, r.Disks); err != nil {
			return err
		}
		progress(r.Bytes)
	}
	return ctx.Err()
}

func (r *Reader) verifyFrames(ctx context.Context, progress func(bytes uint64)) error {
	for ctx.Err() == nil {
		switch typ, _, err := r.frame(); {
		case err != nil:
			return err
		case typ == frameEnd && r.Deltas > 0:
			return nil
		case typ != frameDelta:
			return r.damaged("has missing data")
		}
		r.Deltas++
		progress(r.Bytes)
	}
	return ctx.Err()
}

func (r *Reader) frame() (uint8, []byte, error) {
	typ, b, err := r.frames.Next()
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = r.damaged("is truncated")
	case errors.Is(err, redoubt.ErrCorrupt):
		err = r.damaged("is damaged")
	case err == nil:
		r.Bytes += uint64(wire.HeaderLen + len(b))
	}
	return typ, b, err
}

func (r *Reader) damaged(how string) error {
	return &redoubt.Error{Op: "read the seed file", Err: fmt.Errorf("the seed file %s after byte %d: %w", how, r.Bytes, redoubt.ErrCorrupt),
		Hint: "copy or export the seed again; if part of it was imported, run redoubt resync GROUP to send the rest over the network"}
}
