package dbquery

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

var auditArch = map[string]uint32{"amd64": unix.AUDIT_ARCH_X86_64, "arm64": unix.AUDIT_ARCH_AARCH64}

// confine keeps this process and its children from gaining privileges and from creating sockets. A
// network namespace alone would leave them the sockets in the file system, such as those of the node's
// own database server.
func confine() error {
	arch, ok := auditArch[runtime.GOARCH]
	if !ok {
		return fmt.Errorf("the architecture %s is not supported", runtime.GOARCH)
	}
	if os.Geteuid() == 0 {
		return errors.New("the helper must not run as root")
	}
	const (
		load, ret      = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_RET | unix.BPF_K
		equal, atLeast = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_JMP | unix.BPF_JGE | unix.BPF_K
		numberAt       = 0 // offsets in struct seccomp_data
		archAt         = 4
		firstX32       = 0x40000000 // the calls of the x32 ABI have other numbers
	)
	deny := unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)}
	filter := []unix.SockFilter{
		{Code: load, K: archAt}, {Code: equal, K: arch, Jt: 1}, deny,
		{Code: load, K: numberAt}, {Code: atLeast, K: firstX32, Jf: 1}, deny,
	}
	for _, call := range []uint32{unix.SYS_SOCKET, unix.SYS_SOCKETPAIR, unix.SYS_IO_URING_SETUP} {
		filter = append(filter, unix.SockFilter{Code: equal, K: call, Jf: 1}, deny)
	}
	filter = append(filter, unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_ALLOW})

	runtime.LockOSThread() // The filter passes the first setting on to the other threads.
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if thread, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(program))); errno != 0 {
		return errno
	} else if thread != 0 {
		return fmt.Errorf("thread %d cannot take the system call filter", thread)
	}
	return nil
}
