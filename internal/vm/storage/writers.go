package storage

import (
	"cmp"
	"encoding/binary"
	"sync"

	"golang.org/x/sys/unix"
)

// A write is the latest one of a process to a file.
type write struct {
	pid    int
	number uint64 // counts the events of all files
}

// lastWrites are those of the last two processes that wrote to a file, newest first. Only one
// process is expected to write, so any other one is among them.
type lastWrites [2]write

// lastCloses are the last times that a file was closed after it was opened for writing, newest first.
// There is room for the helper processes with which libvirt relabels an image.
type lastCloses [8]write

// writers is the fanotify descriptor of all VMs. Unlike inotify it reports who has written, but it
// needs privileges and does not work on every file system. The kernel merges a process's events for
// a file until they are read, so a busy guest does not fill the queue.
var writers struct {
	sync.Mutex
	files  map[string]lastWrites // by file system ID and file handle
	closes map[string]lastCloses // by the same key
	sameAs map[string]string     // leads from the ID of a further device node to the key in files
	events uint64
}

var writersDescriptor = sync.OnceValues(func() (int, error) {
	writers.files, writers.closes, writers.sameAs = map[string]lastWrites{}, map[string]lastCloses{}, map[string]string{}
	return unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_REPORT_FID|unix.FAN_NONBLOCK|unix.FAN_CLOEXEC, unix.O_RDONLY)
})

// watchWrites starts to record the writes to a file, or to several nodes of one device. It returns an ID
// for writesTo, or "" if the kernel cannot tell.
func watchWrites(paths []string) (first string) {
	fd, err := writersDescriptor()
	if err != nil {
		return ""
	}
	for _, path := range paths {
		id, err := eventID(path)
		if err != nil || unix.FanotifyMark(fd, unix.FAN_MARK_ADD, unix.FAN_MODIFY|unix.FAN_CLOSE_WRITE, unix.AT_FDCWD, path) != nil {
			continue
		}
		if first = cmp.Or(first, id); id != first {
			writers.Lock()
			writers.sameAs[id] = first
			writers.Unlock()
		}
	}
	return first
}

// writesTo returns the last writes to a watched file, even if it has been deleted.
func writesTo(id string) lastWrites {
	fd, err := writersDescriptor()
	if err != nil {
		return lastWrites{}
	}
	writers.Lock()
	defer writers.Unlock()
	var buf [8192]byte
	for {
		n, _ := unix.Read(fd, buf[:]) // -1 if the queue is empty
		for b := buf[:max(n, 0)]; len(b) > 0; b = b[binary.NativeEndian.Uint32(b):] {
			noteEventLocked(b[:binary.NativeEndian.Uint32(b)])
		}
		if n < len(buf)/2 { // a busy guest may never leave the queue empty
			return writers.files[id]
		}
	}
}

// closesOf returns the closes up to the last call of writesTo.
func closesOf(id string) lastCloses {
	writers.Lock()
	defer writers.Unlock()
	return writers.closes[id]
}

func noteEventLocked(event []byte) {
	const maskAt, pidAt, idAt = 8, 20, 28 // see fanotify(7)
	pid := int(binary.NativeEndian.Uint32(event[pidAt:]))
	if pid == 0 || len(event) <= idAt { // a process that this one may not see, or an overflow
		return
	}
	id := cmp.Or(writers.sameAs[string(event[idAt:])], string(event[idAt:]))
	mask := binary.NativeEndian.Uint64(event[maskAt:])
	writers.events++
	if mask&unix.FAN_CLOSE_WRITE != 0 {
		closes := writers.closes[id]
		copy(closes[1:], closes[:])
		closes[0] = write{pid, writers.events}
		writers.closes[id] = closes
	}
	if mask&unix.FAN_MODIFY == 0 {
		return
	}
	last := writers.files[id]
	if last[0].pid != pid {
		last[1] = last[0]
	}
	last[0] = write{pid, writers.events}
	writers.files[id] = last
}

// eventID returns the bytes by which events name a file.
func eventID(path string) (string, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err != nil {
		return "", err
	}
	handle, _, err := unix.NameToHandleAt(unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
	if err != nil {
		return "", err
	}
	id, err := binary.Append(nil, binary.NativeEndian, []int32{fs.Fsid.Val[0], fs.Fsid.Val[1], int32(handle.Size()), handle.Type()})
	return string(id) + string(handle.Bytes()), err
}
