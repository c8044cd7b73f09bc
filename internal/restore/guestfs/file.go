package guestfs

import (
	"io/fs"
	"slices"
	"time"
)

const (
	flagEncrypted = 0x800
	flagExtents   = 0x80000
	flagInline    = 0x10000000

	maxFileBlocks = 1 << 32
	maxExtent     = 32768 // blocks; a greater length marks an extent that was never written
	maxDepth      = 5     // of a tree of extents
	maxTarget     = 4096  // bytes of a symbolic link
	chunk         = 1 << 20
)

// File is an inode: a regular file, a directory, a symbolic link, or else irregular.
type File struct {
	Mode     fs.FileMode
	Size     int64
	Modified time.Time

	fs     *FS
	number int64
	inode  []byte
}

func newFile(in *FS, number int64, b []byte) (*File, error) {
	f := &File{Mode: fs.FileMode(le16(b, 0)).Perm(), Size: le32(b, 0x4) | le32(b, 0x6c)<<32, fs: in, number: number, inode: b}
	switch le16(b, 0) >> 12 {
	case 0x8:
	case 0x4:
		f.Mode |= fs.ModeDir
	case 0xa:
		f.Mode |= fs.ModeSymlink
	default:
		f.Mode |= fs.ModeIrregular
	}
	f.Modified = f.time(0x10, 0x88)
	if f.Size < 0 || f.Size > maxFileBlocks*in.blockSize || f.Mode&fs.ModeSymlink != 0 && f.Size > maxTarget {
		return nil, damaged("a file has an invalid size")
	}
	return f, nil
}

// time reads a timestamp. Large inodes have a second field for its nanoseconds and two more bits of seconds.
func (f *File) time(secondsAt, extraAt int64) time.Time {
	var extra int64
	if int64(len(f.inode)) >= extraAt+4 && 0x80+le16(f.inode, 0x80) >= extraAt+4 {
		extra = le32(f.inode, extraAt)
	}
	return time.Unix(int64(int32(le32(f.inode, secondsAt)))+(extra&3)<<32, extra>>2)
}

func (f *File) has(flag int64) bool { return le32(f.inode, 0x20)&flag != 0 }

// root is where the inode has the map of its blocks, or short content.
func (f *File) root() []byte { return f.inode[0x28:0x64] }

// EachData calls fn with the content by rising offset, at most 1 MiB at a time. Holes are
// left out. fn must not keep data.
func (f *File) EachData(fn func(off uint64, data []byte) error) error {
	switch {
	case f.has(flagEncrypted):
		return unsupported("an encrypted file or directory")
	case f.has(flagInline), f.Mode&fs.ModeSymlink != 0 && f.Size < int64(len(f.root())):
		b := slices.Concat(f.root(), f.inlineRest())
		return fn(0, b[:min(f.Size, int64(len(b)))])
	}
	unit, buf := f.fs.blockSize, make([]byte, min(f.Size, chunk))
	for off, stored := int64(0), int64(0); off < f.Size; {
		block, n, err := f.locate(off / unit)
		if err != nil {
			return err
		}
		if block == 0 {
			off += n * unit
			continue
		}
		b := buf[:min(n*unit, f.Size-off, chunk)]
		if stored += int64(len(b)); stored > f.fs.volume.Size() {
			return damaged("a file has more blocks than the volume")
		}
		if err := f.fs.read(b, block*unit); err != nil {
			return err
		}
		if err := fn(uint64(off), b); err != nil {
			return err
		}
		off += int64(len(b))
	}
	return nil
}

// Target returns where a symbolic link leads; nothing of another file.
func (f *File) Target() (target string, err error) {
	if f.Mode&fs.ModeSymlink != 0 {
		err = f.EachData(func(_ uint64, b []byte) error { target += string(b); return nil })
	}
	return target, err
}

// inlineRest returns the attribute system.data, in which content within the inode goes on.
func (f *File) inlineRest() []byte {
	const entry, system = 16, 7
	if f.fs.inodeSize < 0x82 {
		return nil
	}
	b := f.inode[min(0x80+le16(f.inode, 0x80)+4, f.fs.inodeSize):]
	for e := b; len(e) >= entry+4 && le32(e, 0) != 0; e = e[min(entry+(int(e[0])+3)&^3, len(e)):] {
		if at, n := le16(e, 2), le32(e, 8); e[0] == 4 && e[1] == system && string(e[entry:][:4]) == "data" && at+n <= int64(len(b)) {
			return b[at : at+n]
		}
	}
	return nil
}

// locate returns the block of the volume that holds one of the file, 0 in a hole, and for
// how many blocks it goes on like that: one at least.
func (f *File) locate(logical int64) (block, n int64, err error) {
	if f.has(flagExtents) {
		return f.inExtents(logical)
	}
	const direct = 12
	if logical < direct {
		return f.inPointers(f.root()[:4*direct], 1, logical)
	}
	logical -= direct
	covers := int64(1)
	for pointer := range slices.Chunk(f.root()[4*direct:], 4) {
		if covers *= f.fs.blockSize / 4; logical < covers {
			return f.inPointers(pointer, covers, logical)
		}
		logical -= covers
	}
	return 0, 0, damaged("a file is longer than its block map")
}

// inPointers is locate in a list of pointers, each of which covers so many blocks.
func (f *File) inPointers(list []byte, covers, logical int64) (block, n int64, err error) {
	list = list[4*(logical/covers):]
	if block = le32(list, 0); block != 0 && covers > 1 {
		if list, err = f.fs.block(block); err != nil {
			return 0, 0, err
		}
		return f.inPointers(list, covers/(f.fs.blockSize/4), logical%covers)
	}
	for step := min(block, 1); 4*n < int64(len(list)) && le32(list, 4*n) == block+n*step; {
		n++
	}
	return block, n*covers - logical%covers, nil
}

func (f *File) inExtents(logical int64) (block, n int64, err error) {
	const entry, magic = 12, 0xf30a
	node, end := f.root(), int64(maxFileBlocks) // end: where the next extent begins
	for range maxDepth + 1 {
		size := entry * (1 + le16(node, 2))
		if le16(node, 0) != magic || size > int64(len(node)) {
			break
		}
		var e []byte
		for next := range slices.Chunk(node[entry:size], entry) {
			if le32(next, 0) > logical {
				end = min(end, le32(next, 0))
				break
			}
			e = next
		}
		if e == nil {
			return 0, end - logical, nil
		}
		if depth := le16(node, 6); depth == 0 {
			skip, length := logical-le32(e, 0), le16(e, 4)
			if length > maxExtent || skip >= length {
				return 0, end - logical, nil
			}
			return le16(e, 6)<<32 + le32(e, 8) + skip, length - skip, nil
		}
		if node, err = f.fs.block(le16(e, 8)<<32 + le32(e, 4)); err != nil {
			return 0, 0, err
		}
	}
	return 0, 0, damaged("a file has an invalid extent tree")
}
