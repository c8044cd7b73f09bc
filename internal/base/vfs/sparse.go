package vfs

import (
	"bytes"
	"errors"
	"io"
	"syscall"

	"golang.org/x/sys/unix"
)

// sparseFile is a File that knows where its holes are.
type sparseFile interface {
	nextData(off int64) (from, to int64, err error)
	spaceUsed() int64
}

// NextData returns the first range of f at or after off that may take space, or io.EOF if there is none.
func NextData(f File, off int64) (from, to int64, err error) {
	if s, ok := unwrap(f).(sparseFile); ok {
		return s.nextData(off)
	}
	return 0, 0, errors.ErrUnsupported
}

// SpaceUsed returns how many bytes f takes, or 0 if that is unknown.
func SpaceUsed(f File) int64 {
	if s, ok := unwrap(f).(sparseFile); ok {
		return s.spaceUsed()
	}
	return 0
}

func (f *osFile) nextData(off int64) (from, to int64, err error) {
	err = f.control("seek", func(fd int) (err error) {
		if from, err = unix.Seek(fd, off, unix.SEEK_DATA); err == nil {
			to, err = unix.Seek(fd, from, unix.SEEK_HOLE)
		}
		return err
	})
	if errors.Is(err, unix.ENXIO) {
		err = io.EOF
	}
	return from, to, err
}

func (f *osFile) spaceUsed() int64 {
	fi, err := f.f.Stat()
	if err != nil {
		return 0
	}
	return fi.Sys().(*syscall.Stat_t).Blocks * 512
}

// memBlock is the unit of holes in a Mem. Every block of zeros is a hole, as on ZFS with compression.
const memBlock = 4096

var memHole [memBlock]byte

func (f *memFile) nextData(off int64) (from, to int64, err error) {
	if err := f.enter("seek"); err != nil {
		return 0, 0, err
	}
	defer f.m.mu.Unlock()
	size := int64(len(f.n.data))
	isHole := func(at int64) bool { return bytes.HasPrefix(memHole[:], f.n.data[at:min(at+memBlock, size)]) }
	for from = off - off%memBlock; from < size && isHole(from); {
		from += memBlock
	}
	if max(from, off) >= size {
		return 0, 0, io.EOF
	}
	for to = from; to < size && !isHole(to); {
		to += memBlock
	}
	return max(from, off), min(to, size), nil
}

func (f *memFile) spaceUsed() (n int64) {
	for from, to, err := f.nextData(0); err == nil; from, to, err = f.nextData(to) {
		n += to - from
	}
	return n
}
