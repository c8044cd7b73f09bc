package track

import (
	"errors"
	"sync/atomic"
	"unsafe"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// version is part of the name of the pinned directory. Increment it with each change to the maps
// or the programs. Open replaces any other version, which ends all sessions.
const version = "2"

// The maps that the process shares with the programs are arrays of rows of 64-bit words.
const rowWords = 128

// The words of the state that all disks share.
const (
	stateRound = iota
	stateMark
	stateSkips // a skipHistory
)

// Row 0 of a disk's map is its header. The table of writes in flight and the bitmaps follow.
const (
	headerID      = iota // random
	headerLosses         // counts the events that end a session
	headerSize           // in bytes
	headerBlocks         // rounded up to whole words
	headerFull           // non-zero if a write found no free entry
	headerFullAt         // when a round last noticed that
	headerBitmaps        // for each bitmap, the length of level 0 and the first word of each level
)

// The bitmaps of a disk; 0 and 1 are "completed". Each has one bit per block, followed by one
// coarse bit per 64 blocks. The coarse bits keep the programs fast for a discard of 4 GiB.
const (
	issued = 2 + iota
	retained
	bitmaps
)

// A write in flight has an entry in the row that the hash of its key selects.
const (
	tableBits  = 9
	tableRows  = 1 << tableBits
	rowEntries = 32

	// These are the distances of an entry's words from its first one.
	entryKey  = 0              // identifies the request or bio; 0 if the entry is free
	entrySpan = rowEntries     // first block << spanBits | number of blocks; set last and cleared first
	entrySeen = 2 * rowEntries // when a round first saw the entry, or 0

	spanBits = 24
)

func arraySpec(name string, words uint64) *ebpf.MapSpec {
	return &ebpf.MapSpec{Name: name, Type: ebpf.Array, KeySize: 4, ValueSize: rowWords * 8,
		MaxEntries: uint32((words + rowWords - 1) / rowWords), Flags: unix.BPF_F_MMAPABLE}
}

func diskSpec(words uint64) *ebpf.MapSpec {
	spec := arraySpec("redoubt_disk", words)
	spec.Flags |= unix.BPF_F_INNER_MAP
	return spec
}

// shared is an array that is mapped into the process's memory.
type shared struct {
	array  *ebpf.Map
	memory []byte
	words  []atomic.Uint64
}

// share takes over the result of a call that creates or loads an array.
func share(array *ebpf.Map, err error) (shared, error) {
	if err != nil {
		return shared{}, err
	}
	n := int(array.MaxEntries()) * rowWords
	memory, err := unix.Mmap(array.FD(), 0, n*8, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return shared{}, errors.Join(err, array.Close())
	}
	return shared{array, memory, unsafe.Slice((*atomic.Uint64)(unsafe.Pointer(&memory[0])), n)}, nil
}

// Close releases the process's references. The words must not be used afterwards.
func (s *shared) Close() error {
	if s.array == nil {
		return nil
	}
	err := errors.Join(unix.Munmap(s.memory), s.array.Close())
	*s = shared{}
	return err
}
