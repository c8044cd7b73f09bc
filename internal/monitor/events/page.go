package events

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/redoubt-dr/redoubt"
)

// docs/internals/formats/events.md describes the layout of a page.
const (
	pageFormat     = 1
	pageHeaderSize = 98
	flagFull       = 1 // the page is complete and compressed

	pageEvents = 512       // the most events in a page
	pageBytes  = 256 << 10 // a page is full once its records have this size
)

var (
	errBadPage = errors.New("the page is damaged")
)

// A page holds consecutive events. It stores only the hash before its first event and the hash of
// its last: the others follow from the content, and would not compress.
type page struct {
	full           bool
	first          uint64
	count          int
	oldest, newest int64 // Unix microseconds
	prev, hash     Hash
	keys           []byte // sorted 32-bit search keys
	records        []byte
	body           []byte // the whole encoding
}

func (p *page) last() uint64 { return p.first + uint64(p.count) - 1 }

// pageName returns the name of the document that holds the page. Names sort like numbers.
func pageName(first uint64) string { return fmt.Sprintf("%020d", first) }

// searchKey hashes a value that a query can ask for, so that Read can skip the pages without it.
func searchKey(field string, values ...string) uint32 {
	return redoubt.Checksum([]byte(field + "\x00" + strings.Join(values, "\x00")))
}

// objectName returns the NAME of TYPE/NAME.
func objectName(object string) string { return object[strings.IndexByte(object, '/')+1:] }

// summarise returns the header fields that describe the events.
func summarise(list []Event) (oldest, newest int64, keys []byte) {
	oldest, newest = math.MaxInt64, math.MinInt64
	all := make([]uint32, 0, 4*len(list))
	for i := range list {
		e := &list[i]
		oldest, newest = min(oldest, e.Time.UnixMicro()), max(newest, e.Time.UnixMicro())
		all = append(all, searchKey("kind", e.Kind), searchKey("object", e.Kind, objectName(e.Object)),
			searchKey("person", objectName(e.Person)), searchKey("outcome", e.Outcome))
	}
	slices.Sort(all)
	for _, k := range slices.Compact(all) {
		keys = binary.BigEndian.AppendUint32(keys, k)
	}
	return oldest, newest, keys
}

func (p *page) hasKey(key uint32) bool {
	n := len(p.keys) / 4
	i := sort.Search(n, func(i int) bool { return binary.BigEndian.Uint32(p.keys[4*i:]) >= key })
	return i < n && binary.BigEndian.Uint32(p.keys[4*i:]) == key
}

// A codec encodes and decodes pages. The zero value is ready, and needs no closing. It is not safe
// for concurrent use.
type codec struct {
	encoder *zstd.Encoder
	decoder *zstd.Decoder
	buf     []byte
}

// encode returns a page with the first events of list, and the events that did not fit.
func (c *codec) encode(list []Event) (body []byte, rest []Event, err error) {
	var records []byte
	n, flags := 0, byte(0)
	for n < len(list) && flags == 0 {
		records = list[n].appendRecord(records)
		if n++; n == pageEvents || len(records) >= pageBytes {
			flags = flagFull
		}
	}
	if flags == flagFull {
		if c.encoder == nil {
			if c.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(pageBytes), zstd.WithEncoderCRC(false)); err != nil {
				return nil, nil, err
			}
		}
		records = c.encoder.EncodeAll(records, nil)
	}
	oldest, newest, keys := summarise(list[:n])
	b := append(make([]byte, 0, pageHeaderSize+len(keys)+len(records)+4), pageFormat, flags)
	b = binary.BigEndian.AppendUint64(b, list[0].Seq)
	b = binary.BigEndian.AppendUint32(b, uint32(n))
	b = binary.BigEndian.AppendUint64(b, uint64(oldest))
	b = binary.BigEndian.AppendUint64(b, uint64(newest))
	b = append(append(b, list[0].Prev[:]...), list[n-1].Hash[:]...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(keys)))
	b = append(append(b, keys...), records...)
	return binary.BigEndian.AppendUint32(b, redoubt.Checksum(b)), list[n:], nil
}

// parsePage reads the header of a page. It leaves the checksum to decode.
func parsePage(b []byte) (p page, err error) {
	if len(b) < pageHeaderSize+4 {
		return p, errBadPage
	}
	if b[0] != pageFormat {
		return p, fmt.Errorf("the page has the unknown format version %d", b[0])
	}
	be := binary.BigEndian
	first, count, keys := be.Uint64(b[2:]), be.Uint32(b[10:]), be.Uint32(b[94:])
	rest := b[pageHeaderSize : len(b)-4]
	if first == 0 || first > math.MaxInt64 || count == 0 || count > pageEvents || uint64(keys) > uint64(len(rest)) {
		return p, errBadPage
	}
	return page{full: b[1]&flagFull != 0, first: first, count: int(count), oldest: int64(be.Uint64(b[14:])), newest: int64(be.Uint64(b[22:])),
		prev: Hash(b[30:62]), hash: Hash(b[62:94]), keys: rest[:keys], records: rest[keys:], body: b}, nil
}

// decode appends the events of p to list, without their hashes.
func (c *codec) decode(list []Event, p *page) (_ []Event, err error) {
	end := len(p.body) - 4
	if redoubt.Checksum(p.body[:end]) != binary.BigEndian.Uint32(p.body[end:]) {
		return nil, errors.New("the page's checksum is wrong")
	}
	raw := p.records
	if p.full {
		if c.decoder == nil {
			if c.decoder, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(2*pageBytes)); err != nil {
				return nil, err
			}
		}
		if c.buf, err = c.decoder.DecodeAll(raw, c.buf[:0]); err != nil {
			return nil, errBadPage
		}
		raw = c.buf
	}
	r := recordReader{raw: raw, text: string(raw)}
	list = slices.Grow(list, p.count)
	for i := range p.count {
		list = append(list, Event{Seq: p.first + uint64(i)})
		r.read(&list[len(list)-1])
	}
	if r.bad || r.at != len(raw) {
		return nil, errBadPage
	}
	return list, nil
}

// chain fills in the hashes of the events of p, and checks the last against the page's.
func (p *page) chain(list []Event) error {
	prev := p.prev
	for i := range list {
		list[i].Prev = prev
		prev = list[i].sum()
		list[i].Hash = prev
	}
	if prev != p.hash {
		return errors.New("their content does not match their hash")
	}
	return nil
}

// open returns the events of p with their hashes.
func (c *codec) open(p *page) ([]Event, error) {
	list, err := c.decode(nil, p)
	if err != nil {
		return nil, err
	}
	return list, p.chain(list)
}

// recordReader decodes records. Their fields are slices of one string, which saves allocations.
type recordReader struct {
	raw  []byte
	text string // a copy of raw
	at   int
	bad  bool
}

func (r *recordReader) read(e *Event) {
	e.Time = time.UnixMicro(int64(r.number(math.MaxInt64))).UTC()
	for _, s := range e.texts() {
		*s = r.string()
	}
	for range r.number(maxCodes) {
		e.Codes = append(e.Codes, r.string())
	}
}

func (r *recordReader) number(limit uint64) uint64 {
	v, n := binary.Uvarint(r.raw[r.at:])
	if n <= 0 || v > limit {
		r.bad = true
		return 0
	}
	r.at += n
	return v
}

func (r *recordReader) string() string {
	n := int(r.number(maxValue))
	if n > len(r.raw)-r.at {
		r.bad = true
		return ""
	}
	r.at += n
	return r.text[r.at-n : r.at]
}
