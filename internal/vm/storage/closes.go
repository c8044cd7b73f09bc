package storage

import (
	"encoding/binary"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// watches is shared by all VMs, because a user gets only 128 inotify descriptors. A watch does not
// keep its file open, and ends when the file is deleted.
var watches struct {
	sync.Mutex
	fd        int
	closes    map[int]uint64 // by watch number; nil until fd is open
	overflows uint64
}

// countCloses returns a number that grows when a program closes the file after opening it for writing.
func countCloses(path string) (uint64, error) {
	fd, err := watchDescriptor()
	if err != nil {
		return 0, err
	}
	// This is outside the lock, because one VM's file system may hang. A file keeps its watch number.
	watch, err := unix.InotifyAddWatch(fd, path, unix.IN_CLOSE_WRITE|unix.IN_MASK_ADD)
	if err != nil {
		return 0, &os.PathError{Op: "watch", Path: path, Err: err}
	}
	watches.Lock()
	defer watches.Unlock()
	var event [unix.SizeofInotifyEvent]byte // those of a file have no name; see inotify(7)
	for n, _ := unix.Read(fd, event[:]); n == len(event); n, _ = unix.Read(fd, event[:]) {
		switch of, mask := int(binary.NativeEndian.Uint32(event[:])), binary.NativeEndian.Uint32(event[4:]); {
		case mask&unix.IN_Q_OVERFLOW != 0:
			watches.overflows++
		case mask&unix.IN_IGNORED != 0:
			delete(watches.closes, of)
		default:
			watches.closes[of]++
		}
	}
	return watches.closes[watch] + watches.overflows, nil
}

func watchDescriptor() (_ int, err error) {
	watches.Lock()
	defer watches.Unlock()
	if watches.closes == nil {
		if watches.fd, err = unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC); err != nil {
			return 0, os.NewSyscallError("inotify_init1", err)
		}
		watches.closes = map[int]uint64{}
	}
	return watches.fd, nil
}
