package catalog

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// coder writes or reads the formats of docs/internals/formats/cluster.md. Each
// stored type has one description, which passes pointers to its fields to the
// coder in their stored order, with their limits.
//
// When writing, a coder appends to b. It checks nothing and never stores through
// a pointer, because snapshots are written while others read the same values.
// A description that assigns to a field must therefore test reading first.
//
// When reading, it consumes b and fills in values that start as zero. The first
// fault stays in err and later reads do nothing, so callers check once, with done.
type coder struct {
	b       []byte
	reading bool
	err     error
}

func newDecoder(b []byte) *coder { return &coder{b: b, reading: true} }

// read returns the value that a description reads.
func read[T any](code func(*T)) (v T) {
	code(&v)
	return v
}

// bad refuses the input as corrupt. It does nothing when writing.
func (cd *coder) bad(what string) {
	if cd.reading && cd.err == nil {
		cd.b, cd.err = nil, fmt.Errorf("%s: %w", what, redoubt.ErrCorrupt)
	}
}

// done returns the first fault, or ErrCorrupt if bytes are left over.
func (cd *coder) done() error {
	if len(cd.b) != 0 {
		cd.bad("the record has extra bytes at its end")
	}
	return cd.err
}

// take consumes n bytes. It returns nil if there are fewer.
func (cd *coder) take(n int) []byte {
	if n > len(cd.b) {
		cd.bad("the record is truncated")
		return nil
	}
	p := cd.b[:n]
	cd.b = cd.b[n:]
	return p
}

// put writes constant bytes.
func (cd *coder) put(b ...byte) { cd.b = append(cd.b, b...) }

// array codes bytes of a fixed length.
func (cd *coder) array(v []byte) {
	if cd.reading {
		copy(v, cd.take(len(v)))
	} else {
		cd.put(v...)
	}
}

func (cd *coder) u8(v *uint8) {
	if !cd.reading {
		cd.b = append(cd.b, *v)
	} else if p := cd.take(1); p != nil {
		*v = p[0]
	}
}

func (cd *coder) u32(v *uint32) {
	if !cd.reading {
		cd.b = binary.BigEndian.AppendUint32(cd.b, *v)
	} else if p := cd.take(4); p != nil {
		*v = binary.BigEndian.Uint32(p)
	}
}

func (cd *coder) u64(v *uint64) {
	if !cd.reading {
		cd.b = binary.BigEndian.AppendUint64(cd.b, *v)
	} else if p := cd.take(8); p != nil {
		*v = binary.BigEndian.Uint64(p)
	}
}

func (cd *coder) i64(v *int64) {
	if !cd.reading {
		cd.b = binary.BigEndian.AppendUint64(cd.b, uint64(*v))
	} else if p := cd.take(8); p != nil {
		*v = int64(binary.BigEndian.Uint64(p))
	}
}

// uvar accepts the shortest form only, so that one value has one encoding.
func (cd *coder) uvar(v *uint64) {
	if !cd.reading {
		cd.b = binary.AppendUvarint(cd.b, *v)
		return
	}
	x, n := binary.Uvarint(cd.b)
	if n <= 0 || n > 1 && cd.b[n-1] == 0 {
		cd.bad("a stored number is invalid")
		return
	}
	*v, cd.b = x, cd.b[n:]
}

func (cd *coder) bool(v *bool) {
	var b uint8
	if *v {
		b = 1
	}
	cd.u8(&b)
	if b > 1 {
		cd.bad("a stored flag is invalid")
	}
	if cd.reading {
		*v = b == 1
	}
}

type integer interface {
	~int | ~int64 | ~uint16 | ~uint32 | ~uint64
}

// bounded codes a varint of at most limit. Errors call it what.
func bounded[T integer](cd *coder, v *T, limit uint64, what string) {
	n := uint64(*v)
	cd.uvar(&n)
	if cd.reading && n > limit {
		cd.bad(what + " is out of range")
	} else if cd.reading {
		*v = T(n)
	}
}

// delta codes v as a varint of its distance from base.
func delta[T integer](cd *coder, v *T, base T) {
	n := uint64(*v - base)
	cd.uvar(&n)
	if cd.reading {
		*v = base + T(n)
	}
}

// enum codes a one-byte constant, whether or not this version knows it.
func enum[T ~uint8](cd *coder, v *T) {
	b := uint8(*v)
	cd.u8(&b)
	if cd.reading {
		*v = T(b)
	}
}

// knownEnum codes a one-byte constant, which must have an entry in names.
func knownEnum[T ~uint8](cd *coder, v *T, names []string, what string) {
	enum(cd, v)
	if !valid(names, uint8(*v)) {
		cd.bad("unknown " + what)
	}
}

// readCount reads the length of a list whose elements take at least one byte each,
// so a count beyond the remaining bytes is refused before anything is allocated.
func (cd *coder) readCount(limit int, what string) int {
	var n uint64
	cd.uvar(&n)
	if n > uint64(min(limit, len(cd.b))) {
		cd.bad(what + " is out of range")
		return 0
	}
	return int(n)
}

func (cd *coder) writeCount(n int) { cd.b = binary.AppendUvarint(cd.b, uint64(n)) }

// bytes codes at most limit bytes behind their length. It reads none as nil.
func (cd *coder) bytes(v *[]byte, limit int, what string) {
	if cd.reading {
		*v = append([]byte(nil), cd.take(cd.readCount(limit, what))...)
	} else {
		cd.b = append(binary.AppendUvarint(cd.b, uint64(len(*v))), *v...)
	}
}

func (cd *coder) str(v *string, limit int, what string) {
	if cd.reading {
		*v = string(cd.take(cd.readCount(limit, what)))
	} else {
		cd.b = appendString(cd.b, *v)
	}
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// maxReserved bounds the elements that list allocates before it has read them.
const maxReserved = 1 << 16

// list codes a count of at most limit, then each element. Reading appends to *s,
// so an empty list stays nil.
func list[S ~[]T, T any](cd *coder, s *S, limit int, what string, element func(*T)) {
	if !cd.reading {
		cd.writeCount(len(*s))
		for i := range *s {
			element(&(*s)[i])
		}
		return
	}
	n := cd.readCount(limit, what)
	if n > 0 && *s == nil {
		*s = make(S, 0, min(n, maxReserved))
	}
	for ; n > 0 && cd.err == nil; n-- {
		var zero T
		*s = append(*s, zero)
		element(&(*s)[len(*s)-1])
	}
}

// listOfOne codes v as a list, and refuses any other length with the text wrongLength.
func listOfOne[T any](cd *coder, v *T, code func(*[]T), wrongLength string) {
	if !cd.reading {
		code(&[]T{*v})
	} else if s := read(code); len(s) == 1 {
		*v = s[0]
	} else {
		cd.bad(wrongLength)
	}
}

// sortedMap codes a count of at most limit, then each entry, written in the order
// of compare. Reading adds to *m, which it makes for the first entry if necessary.
func sortedMap[M ~map[K]V, K comparable, V any](cd *coder, m *M, compare func(a, b K) int, limit int, what string, entry func(*K, *V)) {
	var k, zeroKey K
	var v, zeroValue V
	if !cd.reading {
		cd.writeCount(len(*m))
		for _, key := range slices.SortedFunc(maps.Keys(*m), compare) {
			k, v = key, (*m)[key]
			entry(&k, &v)
		}
		return
	}
	for n := cd.readCount(limit, what); n > 0 && cd.err == nil; n-- {
		k, v = zeroKey, zeroValue
		entry(&k, &v)
		if *m == nil {
			*m = M{}
		}
		(*m)[k] = v
	}
}

// optional codes whether *p is set, and then its value.
func optional[T any](cd *coder, p **T, value func(*T)) {
	present := *p != nil
	cd.bool(&present)
	if !present {
		return
	}
	if cd.reading {
		*p = new(T)
	}
	value(*p)
}
