package guestfs

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

const (
	sector        = 512
	maxPartitions = 256
)

// Volume is a partition, or a disk that has none.
type Volume struct {
	Partition int // as Linux numbers it; 0: the whole disk
	*io.SectionReader
}

// Volumes returns the partitions of a disk, or the disk itself.
func Volumes(disk *io.SectionReader) ([]Volume, error) {
	whole := Volume{0, disk}
	if format, err := whole.Format(); err != nil || format != "" || disk.Size() < sector {
		return []Volume{whole}, err
	}
	out, err := whole.partitions()
	if len(out) == 0 {
		out = []Volume{whole}
	}
	return out, err
}

// Format names what the volume holds, or is empty. "ext4" stands for ext2 and ext3 too.
func (v Volume) Format() (string, error) {
	for _, f := range []struct {
		name  string
		at    int64
		magic string
	}{
		{"", sector, "EFI PART"}, // its entries lie where others have their magic
		{"LUKS", 0, "LUKS\xba\xbe"}, {"qcow2", 0, "QFI\xfb"}, {"XFS", 0, "XFSB"}, {"NTFS", 3, "NTFS    "}, {"FAT", 54, "FAT1"}, {"FAT", 82, "FAT32"},
		{"LVM", sector, "LABELONE"}, {"swap", 4086, "SWAPSPACE2"}, {"ext4", 1080, "\x53\xef"}, {"Btrfs", 65600, "_BHRfS_M"},
	} {
		if f.at+int64(len(f.magic)) > v.Size() {
			continue
		}
		b := make([]byte, len(f.magic))
		if err := v.read(b, f.at); err != nil {
			return "", err
		}
		if string(b) == f.magic {
			return f.name, nil
		}
	}
	return "", nil
}

func (v Volume) read(p []byte, off int64) error {
	if off < 0 || off > v.Size()-int64(len(p)) {
		return damaged("the file system or partition table points beyond the end of the volume")
	}
	_, err := v.ReadAt(p, off)
	return err
}

// partition returns a part of the disk, as far as that reaches.
func (v Volume) partition(number int, off, size int64) Volume {
	off = min(max(off, 0), v.Size())
	return Volume{number, io.NewSectionReader(v, off, min(max(size, 0), v.Size()-off))}
}

// slot is an entry of a master or extended boot record, in bytes.
type slot struct {
	kind      byte
	off, size int64
}

func (s slot) extended() bool { return s.kind == 0x05 || s.kind == 0x0f || s.kind == 0x85 }

// bootRecord returns empty slots where there is none.
func (v Volume) bootRecord(off, unit int64) (slots [4]slot, err error) {
	b := make([]byte, sector)
	if err := v.read(b, off); err != nil || le16(b, 510) != 0xaa55 {
		return slots, err
	}
	for i := range slots {
		e := b[446+16*i:]
		slots[i] = slot{e[4], le32(e, 8) * unit, le32(e, 12) * unit}
	}
	return slots, nil
}

// partitions reads the partition table. A master boot record does not say how large its sectors
// are, so they count as 4096 bytes if that finds more known formats than 512 bytes do.
func (v Volume) partitions() ([]Volume, error) {
	small, err := v.mbr(sector)
	known := countKnown(small)
	if err == nil && known == len(small) {
		return small, nil
	}
	if large, err := v.mbr(4096); err == nil && countKnown(large) > known {
		return large, nil
	}
	return small, err
}

func countKnown(volumes []Volume) (n int) {
	for _, v := range volumes {
		if format, err := v.Format(); err == nil && format != "" {
			n++
		}
	}
	return n
}

func (v Volume) mbr(unit int64) ([]Volume, error) {
	slots, err := v.bootRecord(0, unit)
	var primary, logical []Volume
	for i, s := range slots {
		switch {
		case s.kind == 0xee:
			return v.gpt()
		case s.extended():
			logical, err = v.logical(s.off, unit)
		case s.size > 0:
			primary = append(primary, v.partition(i+1, s.off, s.size))
		}
	}
	return append(primary, logical...), err
}

// logical follows the chain of an extended partition.
func (v Volume) logical(start, unit int64) (out []Volume, _ error) {
	at := start
	for range maxPartitions {
		slots, err := v.bootRecord(at, unit)
		if slots[0].size > 0 {
			out = append(out, v.partition(5+len(out), at+slots[0].off, slots[0].size))
		}
		if !slots[1].extended() {
			return out, err
		}
		at = start + slots[1].off
	}
	return nil, damaged("the chain of logical partitions is too long or forms a loop")
}

// gpt reads the table at the start of the disk, or else its copy at the end.
func (v Volume) gpt() (out []Volume, _ error) {
	const entry = 128
	head := make([]byte, sector)
	for _, try := range [][2]int64{{sector, sector}, {4096, 4096}, {sector, v.Size() - sector}, {4096, v.Size() - 4096}} {
		unit := try[0]
		if err := v.read(head, try[1]); err != nil {
			return nil, err
		}
		if string(head[:8]) != "EFI PART" || le32(head, 84) != entry {
			continue
		}
		table := make([]byte, min(le32(head, 80), maxPartitions)*entry)
		if err := v.read(table, le64(head, 72)*unit); err != nil {
			return nil, err
		}
		if int64(crc32.ChecksumIEEE(table)) != le32(head, 88) {
			continue
		}
		for i, e := range slices.Collect(slices.Chunk(table, entry)) {
			if [16]byte(e) != [16]byte{} {
				out = append(out, v.partition(i+1, le64(e, 32)*unit, (le64(e, 40)-le64(e, 32)+1)*unit))
			}
		}
		return out, nil
	}
	return nil, damaged("both copies of the partition table are unreadable")
}

func damaged(why string) error {
	return fmt.Errorf("the volume is damaged: %s: %w", why, redoubt.ErrCorrupt)
}

// UnsupportedFormat is the error for a volume whose format, as Volume.Format names it, cannot be read.
func UnsupportedFormat(format string) error { return unsupported(cmp.Or(format, "an unknown format")) }

func unsupported(what string) error {
	return fmt.Errorf("%s cannot be read without mounting it: %w", what, redoubt.ErrInvalid)
}

func le16(b []byte, at int64) int64 { return int64(binary.LittleEndian.Uint16(b[at:])) }
func le32(b []byte, at int64) int64 { return int64(binary.LittleEndian.Uint32(b[at:])) }
func le64(b []byte, at int64) int64 { return int64(binary.LittleEndian.Uint64(b[at:])) }
func be32(b []byte, at int64) int64 { return int64(binary.BigEndian.Uint32(b[at:])) }
