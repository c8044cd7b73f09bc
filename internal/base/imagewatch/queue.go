package imagewatch

import (
	"encoding/binary"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// queue is a fanotify or inotify descriptor. It is open while it has users.
type queue struct {
	fd    int
	users int
	files map[string]*Activity // by what events name a file by: its handle, or its watch number
}

func (q *queue) acquire(open func() (int, error)) (err error) {
	if q.users == 0 {
		if q.fd, err = open(); err != nil {
			return err
		}
		q.files = map[string]*Activity{}
	}
	q.users++
	return nil
}

func (q *queue) release() {
	if q.users--; q.users == 0 {
		// Closing waits milliseconds for the kernel to free the marks, and during a restart the
		// clients would wait too.
		go func(fd int) { _ = unix.Close(fd) }(q.fd)
	}
}

// A parser decodes the first event in b. The mask is fanotify's.
type parser func(b []byte) (key []byte, mask uint64, pid, length int)

// read records the queued events, and numbers them with counter.
func (q *queue) read(parse parser, counter *uint64) {
	const maxReads = 1024 // more than a full queue needs; busy writers keep refilling it
	if q.users == 0 {
		return
	}
	var buf [4096]byte
	for range maxReads {
		n, _ := unix.Read(q.fd, buf[:]) // -1 if the queue is empty
		for b := buf[:max(n, 0)]; len(b) > 0; {
			key, mask, pid, length := parse(b)
			b = b[length:]
			if mask&unix.FAN_Q_OVERFLOW != 0 {
				for _, a := range q.files {
					a.Overflows++
				}
			} else if a := q.files[string(key)]; a != nil {
				*counter++
				a.note(mask, event{pid, *counter})
			}
		}
		if n < len(buf)/2 { // another event would have fitted
			return
		}
	}
}

// openFanotify asks for events that carry file handles instead of descriptors. The kernel merges a
// process's events for a file until they are read, so a busy writer does not fill the queue.
func openFanotify() (int, error) {
	return unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_REPORT_FID|unix.FAN_NONBLOCK|unix.FAN_CLOEXEC, unix.O_RDONLY)
}

func markFanotify(fd int, path string, mask uint64) (key string, err error) {
	const atHandleFID = 0x200 // asks for the handle that events carry
	handle, _, err := unix.NameToHandleAt(unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW|atHandleFID)
	if errors.Is(err, unix.EINVAL) { // before Linux 6.5 there is only one kind
		handle, _, err = unix.NameToHandleAt(unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
	}
	var fs unix.Statfs_t
	if err = errors.Join(err, unix.Statfs(path, &fs)); err != nil {
		return "", err
	}
	// The numbers have a fixed size, so this cannot fail.
	head, _ := binary.Append(nil, binary.NativeEndian, []int32{fs.Fsid.Val[0], fs.Fsid.Val[1], int32(handle.Size()), handle.Type()})
	return string(head) + string(handle.Bytes()), unix.FanotifyMark(fd, unix.FAN_MARK_ADD, mask, unix.AT_FDCWD, path)
}

func parseFanotify(b []byte) (key []byte, mask uint64, pid, length int) {
	const maskAt, pidAt, keyAt = 8, 20, 28 // see fanotify(7); an overflow has no key
	length = int(binary.NativeEndian.Uint32(b))
	return b[min(keyAt, length):length], binary.NativeEndian.Uint64(b[maskAt:]), int(binary.NativeEndian.Uint32(b[pidAt:])), length
}

func openInotify() (int, error) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	return fd, os.NewSyscallError("inotify_init1", err)
}

// addInotify returns the same key for as long as the file is watched.
func addInotify(fd int, path string) (key string, err error) {
	number, err := unix.InotifyAddWatch(fd, path, unix.IN_CLOSE_WRITE|unix.IN_MASK_ADD)
	if err != nil {
		return "", &os.PathError{Op: "watch", Path: path, Err: err}
	}
	return string(binary.NativeEndian.AppendUint32(nil, uint32(number))), nil
}

func removeInotify(fd int, key string) {
	_, _ = unix.InotifyRmWatch(fd, binary.NativeEndian.Uint32([]byte(key)))
}

func parseInotify(b []byte) (key []byte, mask uint64, pid, length int) {
	const maskAt, nameLenAt = 4, 12 // see inotify(7)
	// Fanotify has the same values for these two.
	mask = uint64(binary.NativeEndian.Uint32(b[maskAt:]) & (unix.IN_CLOSE_WRITE | unix.IN_Q_OVERFLOW))
	return b[:maskAt], mask, UnknownProcess, unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(b[nameLenAt:]))
}
