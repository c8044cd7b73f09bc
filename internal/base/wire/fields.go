package wire

import "encoding/binary"

// AppendUvarints appends numbers as Fields reads them.
func AppendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// Fields reads a body of varints and bytes. From the first field that is cut off or too
// large on, all are zero and Err says so.
type Fields struct {
	Rest []byte // what is not read yet
	bad  bool
}

// Uvarint reads an unsigned number.
func (f *Fields) Uvarint() uint64 {
	v, n := binary.Uvarint(f.Rest)
	f.skip(n, n > 0)
	return v
}

// Varint reads a signed number.
func (f *Fields) Varint() int64 {
	v, n := binary.Varint(f.Rest)
	f.skip(n, n > 0)
	return v
}

// Int reads an unsigned number that must not exceed most.
func (f *Fields) Int(most int) int {
	if v := f.Uvarint(); f.skip(0, v <= uint64(most)) {
		return int(v)
	}
	return 0
}

// Bytes returns the next n bytes without copying them, nil for none.
func (f *Fields) Bytes(n int) []byte {
	if b := f.Rest; n > 0 && f.skip(n, n <= len(b)) {
		return b[:n]
	}
	return nil
}

// Err is redoubt.ErrCorrupt if a field could not be read.
func (f *Fields) Err() error {
	if f.bad {
		return BadFrame("a field of the message is truncated or too large")
	}
	return nil
}

func (f *Fields) skip(n int, ok bool) bool {
	if ok {
		f.Rest = f.Rest[n:]
	} else {
		f.Rest, f.bad = nil, true
	}
	return ok
}
