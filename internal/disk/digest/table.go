package digest

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
)

// An entry is a sum, a tag and a CRC-32C. A table is a sparse file with one entry for each chunk.
const (
	tagLen   = 12
	entryLen = len(compare.Sum{}) + tagLen + 4
	// tableSuffix includes the format version, so that another version reads other files.
	tableSuffix = ".sums1"
)

// Tag says under which condition a stored sum holds.
type Tag [tagLen]byte

type entry struct {
	sum compare.Sum
	tag Tag
}

// errAbsent means that no entry was ever stored for the chunk.
var errAbsent = errors.New("no checksum is stored for the chunk")

// table is the file with the entries of one disk. It is opened for each access, so
// that a thousand idle groups hold no descriptors.
//
// A sum would confirm a guess of the chunk's content, so entries can be encrypted. Each is a short
// sector of its own. With another key, or none, it fails its checksum and the chunk is read again.
type table struct {
	path   string
	disk   redoubt.DiskID
	cipher *cryptfs.Cipher // nil if the entries are not encrypted
	leaves bool            // see leaves.go
}

func tableOf(dir string, d redoubt.DiskID, c *cryptfs.Cipher) table {
	return table{filepath.Join(dir, d.String()+tableSuffix), d, c, false}
}

// sector returns the first of an entry's sectors, which no other entry of any disk has.
func (t table) sector(chunk uint64) uint64 {
	if t.leaves {
		chunk = 1<<47 | chunk<<8
	}
	return uint64(t.disk)<<48 | chunk
}

// checksum covers the chunk's number too, so that a misplaced entry is invalid.
func checksum(chunk uint64, sumAndTag []byte) uint32 {
	return redoubt.Checksum(append(binary.LittleEndian.AppendUint64(make([]byte, 0, 8+len(sumAndTag)), chunk), sumAndTag...))
}

func (e entry) encode(chunk uint64) []byte {
	b := append(append(make([]byte, 0, entryLen), e.sum[:]...), e.tag[:]...)
	return binary.LittleEndian.AppendUint32(b, checksum(chunk, b))
}

func decodeEntry(chunk uint64, b [entryLen]byte) (e entry, err error) {
	if b == [entryLen]byte{} {
		return e, errAbsent
	}
	if binary.LittleEndian.Uint32(b[entryLen-4:]) != checksum(chunk, b[:entryLen-4]) {
		return e, redoubt.ErrCorrupt
	}
	copy(e.tag[:], b[copy(e.sum[:], b[:]):])
	return e, nil
}

func (t table) get(chunk uint64) (entry, error) {
	var b [entryLen]byte
	if err := t.read(chunk, b[:]); err != nil {
		return entry{}, err
	}
	return decodeEntry(chunk, b)
}

// read fills b with the entry of a chunk. All entries of a table have the same length.
func (t table) read(chunk uint64, b []byte) error {
	f, err := os.Open(t.path)
	if errors.Is(err, fs.ErrNotExist) {
		return errAbsent
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.ReadAt(b, int64(chunk)*int64(len(b))); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if [entryLen]byte(b) == [entryLen]byte{} {
		return errAbsent
	}
	if t.cipher != nil {
		t.cipher.Decrypt(b, b, t.sector(chunk))
	}
	return nil
}

// put stores an entry without syncing it.
func (t table) put(chunk uint64, e entry) error { return t.write(chunk, e.encode(chunk)) }

// write is put for an encoded entry, which it may change.
func (t table) write(chunk uint64, b []byte) error {
	f, err := os.OpenFile(t.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if errors.Is(err, fs.ErrNotExist) && os.MkdirAll(filepath.Dir(t.path), 0o700) == nil {
		f, err = os.OpenFile(t.path, os.O_WRONLY|os.O_CREATE, 0o600)
	}
	if err != nil {
		return err
	}
	if t.cipher != nil {
		t.cipher.Encrypt(b, b, t.sector(chunk))
	}
	_, err = f.WriteAt(b, int64(chunk)*int64(len(b)))
	return errors.Join(err, f.Close())
}

func (t table) sync() error {
	f, err := os.Open(t.path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// extentOf returns the bytes of a disk that a chunk covers.
func extentOf(d redoubt.Disk, chunk uint64) redoubt.Extent {
	return redoubt.Extent{Off: chunk * compare.ChunkSize, Len: min(compare.ChunkSize, d.Size-chunk*compare.ChunkSize)}
}
