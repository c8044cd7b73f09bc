package vm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/redoubt-dr/redoubt"
)

// See docs/internals/formats/machine.md.
const (
	magic      = "RDBTMACH"
	version    = 2
	block      = 4096
	slotSize   = 128 << 20
	headerSize = 32 // without its checksum
	maxIndex   = 4 << 20
	maxWrite   = 1 << 20
)

// ErrNoDefinition says that a point is not of a whole machine. It wraps redoubt.ErrNotFound.
var ErrNoDefinition = fmt.Errorf("the recovery point has no definition of the VM, because redoubt vm protect or redoubt vm release was moving the VM's disks at that time: %w", redoubt.ErrNotFound)

// Device is a definition disk whose writes take effect whole and in order, as those of a
// journal do. All of them are aligned to 4 KiB.
type Device interface {
	io.ReaderAt
	io.WriterAt
}

// Volume is a disk that the daemon serves, such as a *blockdev.Volume.
type Volume interface {
	ReadAt(p []byte, off uint64) error
	Write(p []byte, off uint64, fua bool) error
}

// OnVolume returns v as a Device.
func OnVolume(v Volume) Device { return volumeDevice{v} }

type volumeDevice struct{ v Volume }

func (d volumeDevice) ReadAt(p []byte, off int64) (int, error) {
	return len(p), d.v.ReadAt(p, uint64(off))
}

func (d volumeDevice) WriteAt(p []byte, off int64) (int, error) {
	return len(p), d.v.Write(p, uint64(off), false)
}

// header begins a slot. Its zero value is that of a slot that was never written.
type header struct {
	Magic   [8]byte
	Version uint32
	Serial  uint64
	Files   uint32 // bytes
	Index   uint32 // bytes; 0: there is no definition
	Sum     uint32 // of files and index
}

type index struct {
	Definition
	Files []file `json:"files"`
}

// Read returns the definition on disk, verified. Its error wraps ErrNoDefinition,
// redoubt.ErrCorrupt, redoubt.ErrVersion, or that of the disk.
func Read(disk io.ReaderAt) (*Definition, error) {
	d, err := read(disk)
	if err != nil {
		return nil, &redoubt.Error{Op: "read the VM's definition from disk", Object: DefinitionDisk, Err: err, Hint: "choose another recovery point, or add --no-machine to open only the disks"}
	}
	return d, nil
}

// Blank reports whether Read would find ErrNoDefinition. It reads the headers only.
func Blank(disk io.ReaderAt) bool {
	_, h, err := newest(disk)
	return err == nil && h.Index == 0
}

func read(disk io.ReaderAt) (*Definition, error) {
	slot, h, err := newest(disk)
	if err != nil {
		return nil, err
	}
	if h.Index == 0 {
		return nil, ErrNoDefinition
	}
	body, err := readBody(disk, slot, h)
	if err != nil {
		return nil, err
	}
	return decode(body[:h.Files], body[h.Files:])
}

// Write makes d the definition on disk; nil withdraws the one that is there. Before the last
// write the disk holds the old one. Only blocks that differ are written, and none if d is there
// already. A corrupt definition is replaced. The caller flushes.
func Write(disk Device, d *Definition) error {
	if err := write(disk, d); err != nil {
		return &redoubt.Error{Op: "write the VM's definition to disk", Object: DefinitionDisk, Err: err}
	}
	return nil
}

func write(disk Device, d *Definition) error {
	h, body, err := encode(d)
	if err != nil {
		return err
	}
	slot, old, err := newest(disk)
	if errors.Is(err, redoubt.ErrCorrupt) {
		// The other header goes first: it may be the older one, and must not count meanwhile.
		if err = patch(disk, slotSize-slot, make([]byte, block)); err == nil {
			err = patch(disk, slot, make([]byte, block))
		}
	}
	if err != nil {
		return err
	}
	if old.Sum == h.Sum {
		if there, err := readBody(disk, slot, old); err == nil && bytes.Equal(there, body) {
			return nil
		}
	}
	if old.Serial > 0 {
		slot = slotSize - slot
	}
	if err := patch(disk, slot+block, pad(body)); err != nil {
		return err
	}
	h.Serial = old.Serial + 1
	b, err := binary.Append(nil, binary.BigEndian, h)
	if err != nil {
		return err
	}
	return patch(disk, slot, pad(binary.BigEndian.AppendUint32(b, redoubt.Checksum(b))))
}

// Prefill writes the files of d to the second slot of an empty disk, and leaves any other disk alone.
// The disks of two hosts then differ in few blocks, however often each has revised the definition.
func Prefill(disk Device, d *Definition) error {
	if _, old, err := newest(disk); err != nil || old.Serial > 0 {
		return nil // Write repairs or reports a damaged disk
	}
	_, body, err := encode(d)
	if err != nil {
		return err
	}
	return patch(disk, slotSize+block, pad(body))
}

// newest returns the offset of the slot that counts, or of the one that cannot be read.
func newest(disk io.ReaderAt) (slot int64, h header, err error) {
	for _, at := range []int64{0, slotSize} {
		next, err := readHeader(disk, at)
		if err != nil {
			return at, header{}, err
		}
		if next.Serial > h.Serial {
			slot, h = at, next
		}
	}
	return slot, h, nil
}

func readHeader(disk io.ReaderAt, slot int64) (h header, err error) {
	b := make([]byte, block)
	if _, err := disk.ReadAt(b, slot); err != nil {
		return h, err
	}
	_, err = binary.Decode(b, binary.BigEndian, &h)
	switch {
	case err != nil, h == header{}:
	case string(h.Magic[:]) != magic, binary.BigEndian.Uint32(b[headerSize:]) != redoubt.Checksum(b[:headerSize]):
		err = fmt.Errorf("the stored VM definition has a damaged header at offset %d: %w", slot, redoubt.ErrCorrupt)
	case h.Version > version:
		err = fmt.Errorf("the stored VM definition has the unsupported format version %d: %w", h.Version, redoubt.ErrVersion)
	case !fits(int64(h.Files), int64(h.Index)), h.Serial+1 == 0:
		err = fmt.Errorf("the stored VM definition has invalid values in its header at offset %d: %w", slot, redoubt.ErrCorrupt)
	}
	return h, err
}

func fits(files, index int64) bool { return index <= maxIndex && block+files+index <= slotSize }

func readBody(disk io.ReaderAt, slot int64, h header) ([]byte, error) {
	body := make([]byte, aligned(int(h.Files+h.Index)))
	for at := 0; at < len(body); at += maxWrite {
		if _, err := disk.ReadAt(body[at:min(at+maxWrite, len(body))], slot+block+int64(at)); err != nil {
			return nil, err
		}
	}
	if body = body[:h.Files+h.Index]; redoubt.Checksum(body) != h.Sum {
		return nil, fmt.Errorf("revision %d of the stored VM definition does not match its checksum: %w", h.Serial, redoubt.ErrCorrupt)
	}
	return body, nil
}

// patch writes those blocks of want that the disk does not have.
func patch(disk Device, at int64, want []byte) error {
	for have := make([]byte, min(len(want), maxWrite)); len(want) > 0; at, want = at+int64(len(have)), want[len(have):] {
		have = have[:min(len(have), len(want))]
		if _, err := disk.ReadAt(have, at); err != nil {
			return err
		}
		for from, to := 0, 0; from < len(have); from = to + block {
			for to = from; to < len(have) && !bytes.Equal(have[to:to+block], want[to:to+block]); {
				to += block
			}
			if to == from {
				continue
			}
			if _, err := disk.WriteAt(want[from:to], at+int64(from)); err != nil {
				return err
			}
		}
	}
	return nil
}

func aligned(n int) int { return (n + block - 1) / block * block }

func pad(b []byte) []byte { return append(b, make([]byte, aligned(len(b))-len(b))...) }

func encode(d *Definition) (h header, body []byte, err error) {
	h = header{Magic: [8]byte([]byte(magic)), Version: 1}
	if d == nil {
		return h, nil, nil
	}
	if d.Kind != Libvirt { // Redoubt 0.3.0 ignores the kind
		h.Version = version
	}
	files := d.files()
	for _, f := range files {
		if !new(Definition).setFile(f.Name, nil) {
			return h, nil, fmt.Errorf("%q is not a TPM state file: %w", f.Name, redoubt.ErrInvalid)
		}
		body = pad(append(body, f.data...))
	}
	// Media follow the files and are not listed among them, so older versions skip them.
	for _, m := range d.Media {
		if m.Size != len(m.Data) {
			return h, nil, fmt.Errorf("the medium in drive %q has %d bytes instead of %d bytes: %w", m.Target, len(m.Data), m.Size, redoubt.ErrInvalid)
		}
		body = pad(append(body, m.Data...))
	}
	text, err := json.Marshal(index{*d, files})
	if err != nil {
		return h, nil, err
	}
	if !fits(int64(len(body)), int64(len(text))) {
		return h, nil, &redoubt.Error{Op: "store the definition of VM", Object: d.Name, Hint: "boot the VM from one of its disks instead of from a kernel and initrd on the host",
			Err: fmt.Errorf("the definition with its kernel, initrd and firmware variables takes %d MiB, and must be smaller than %d MiB: %w", (len(body)+len(text))>>20, slotSize>>20, redoubt.ErrInvalid)}
	}
	h.Files, h.Index = uint32(len(body)), uint32(len(text))
	body = append(body, text...)
	h.Sum = redoubt.Checksum(body)
	return h, body, nil
}

func decode(files, text []byte) (*Definition, error) {
	var x index
	err := json.Unmarshal(text, &x)
	if unknown := x.Kind.Check(); unknown != nil { // its other fields and files need not be valid here
		return nil, unknown
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", err, redoubt.ErrCorrupt)
	}
	for _, f := range x.Files {
		if f.Size <= 0 || f.Size > len(files)/block*block || !x.setFile(f.Name, files[:f.Size:f.Size]) {
			return nil, fmt.Errorf("the stored VM definition lists a file with an invalid name or size (%.64q, %d bytes): %w", f.Name, f.Size, redoubt.ErrCorrupt)
		}
		files = files[aligned(f.Size):]
	}
	for i, m := range x.Media {
		if m.Size < 0 || m.Size > len(files)/block*block {
			return nil, fmt.Errorf("the stored VM definition lists a medium in drive %.64q with an invalid size of %d bytes: %w", m.Target, m.Size, redoubt.ErrCorrupt)
		}
		if m.Size > 0 {
			x.Media[i].Data, files = files[:m.Size:m.Size], files[aligned(m.Size):]
		}
	}
	return &x.Definition, nil
}
