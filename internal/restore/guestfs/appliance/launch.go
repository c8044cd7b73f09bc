package appliance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/socketpair"
)

const (
	helperSocket = "/run/redoubt-files.sock"
	executable   = "/proc/self/exe" // still this version after an upgrade has replaced the file
	nobody       = 65534
	memoryMiB    = 1024
	// exitTimeout is how long the daemon waits for a helper to clean up.
	exitTimeout = 5 * time.Second

	// Packages says what to install.
	Packages = "libguestfs-tools and libguestfs-xfs (Debian, Ubuntu) or libguestfs (RHEL, SUSE; RHEL needs libguestfs-winsupport for NTFS, and cannot read Btrfs)"
)

// ErrNotInstalled means that this node has no libguestfs.
var ErrNotInstalled = errors.New("libguestfs is not installed")

// Check returns an error if libguestfs, which is needed for the given format, is not installed.
func Check(format string) error {
	if _, err := exec.LookPath("guestfish"); err != nil {
		return redoubt.NewRemoteError(fmt.Sprintf("reading %s needs libguestfs, so install %s on this node", format, Packages), ErrNotInstalled, redoubt.ErrInvalid)
	}
	return nil
}

// helper is the daemon's connection to a helper.
type helper struct {
	conn       *net.UnixConn
	child      *exec.Cmd // nil if systemd started the helper
	dir        string
	kvm        bool
	nbd, agent net.Listener
}

// startHelper returns a helper that is waiting for its script.
func startHelper(ctx context.Context) (*helper, error) {
	h := &helper{}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", helperSocket)
	if err != nil {
		if conn, err = h.spawn(ctx, err); err != nil {
			return nil, err
		}
	}
	h.conn = conn.(*net.UnixConn)
	defer context.AfterFunc(ctx, h.hangUp)()
	if err := h.receiveListeners(); err != nil {
		h.close()
		return nil, err
	}
	return h, nil
}

// spawn starts a helper without systemd, as nobody and in namespaces of its own.
func (h *helper) spawn(ctx context.Context, dialErr error) (net.Conn, error) {
	noSandbox := func(err error) error {
		return &redoubt.Error{Op: "isolate libguestfs", Err: failed("%s is not available (%v), and the daemon cannot start an unprivileged helper itself (%v)", helperSocket, dialErr, err),
			Hint: "run `systemctl start redoubt-files.socket` on this node"}
	}
	if !canIsolate() {
		return nil, noSandbox(os.ErrPermission)
	}
	if err := prepare(ctx); err != nil {
		return nil, startError(err.Error())
	}
	conn, theirs, err := socketpair.ForChild()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	user := &syscall.Credential{Uid: nobody, Gid: nobody}
	if kvm := new(unix.Stat_t); unix.Stat("/dev/kvm", kvm) == nil && kvm.Gid != 0 {
		user.Groups = []uint32{kvm.Gid}
	}
	h.child = &exec.Cmd{Path: executable, Args: []string{"redoubtd", HelperArgument, "serve"}, Dir: "/", Env: []string{searchPath}, Stdin: theirs, Stderr: theirs,
		SysProcAttr: &syscall.SysProcAttr{Credential: user, Setsid: true, Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWIPC}}
	if err := h.child.Start(); err != nil {
		return nil, errors.Join(noSandbox(err), conn.Close())
	}
	return conn, nil
}

// canIsolate reports whether this process may create namespaces and change its user.
func canIsolate() bool {
	const needed = 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&needed == needed
}

func (h *helper) receiveListeners() error {
	text, control := make([]byte, 4096), make([]byte, unix.CmsgSpace(2*4))
	n, controlLen, _, _, err := h.conn.ReadMsgUnix(text, control)
	if err != nil {
		return startError("the helper has stopped: " + err.Error())
	}
	var fds []int
	if messages, _ := unix.ParseSocketControlMessage(control[:controlLen]); len(messages) == 1 {
		fds, _ = unix.ParseUnixRights(&messages[0])
	}
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "listener")
		l, listenErr := net.FileListener(f)
		if err = errors.Join(err, listenErr, f.Close()); i == 0 {
			h.nbd = l
		} else {
			h.agent = l
		}
	}
	if len(fds) != 2 || n == 0 { // the helper has sent an error message instead
		return startError(string(text[:n]) + h.output())
	}
	h.kvm, h.dir = text[0] == withKVM, string(text[1:n])
	return err
}

// output waits until the helper exits, and returns the beginning of its messages.
func (h *helper) output() string {
	text, _ := io.ReadAll(io.LimitReader(h.conn, 4096))
	_, _ = io.Copy(io.Discard, h.conn) // an error ends the output too
	return string(text)
}

// script returns the commands for guestfish. None of their text comes from a guest.
func (h *helper) script(drives int, agentSize int64, emulate bool) string {
	var s strings.Builder
	fmt.Fprintf(&s, "set-memsize %d\nset-recovery-proc false\nset-autosync false\n", memoryMiB)
	if emulate {
		s.WriteString("set-backend-setting force_tcg 1\n")
	}
	add := func(label string) {
		fmt.Fprintf(&s, "add %s label:%[1]s format:raw cachemode:unsafe protocol:nbd server:unix:%s\n", label, filepath.Join(h.dir, nbdSocket))
	}
	for i := range drives {
		add(driveLabel(i))
	}
	add(agentLabel)
	fmt.Fprintf(&s, "config -chardev socket,id=redoubt,path=%s\n", filepath.Join(h.dir, agentSocket))
	fmt.Fprintf(&s, "config -device virtserialport,chardev=redoubt,name=%s\nrun\n", portName)
	fmt.Fprintf(&s, "debug sh 'dd if=%s of=/dev/shm/agent bs=4M count=%d iflag=count_bytes status=none && chmod +x /dev/shm/agent && exec /dev/shm/agent %s agent'\nexit\n",
		driveDir+agentLabel, agentSize, HelperArgument)
	return s.String()
}

// hangUp makes the helper exit, and limits how long output waits for that.
func (h *helper) hangUp() {
	_ = h.conn.CloseWrite() // both fail only if the connection is closed already
	_ = h.conn.SetDeadline(time.Now().Add(exitTimeout))
}

func (h *helper) close() {
	h.hangUp()
	h.output()
	for _, c := range []io.Closer{h.conn, h.nbd, h.agent} {
		if c != nil {
			_ = c.Close() // nothing that was written matters any more
		}
	}
	if h.child != nil {
		_ = h.child.Process.Kill() // this ends its whole namespace, unless it has exited
		_ = h.child.Wait()
	}
}

// failed returns an error of the appliance itself, as opposed to one of a file system.
func failed(format string, args ...any) error {
	return redoubt.NewRemoteError(fmt.Sprintf(format, args...), redoubt.ErrFailed)
}

func startError(details string) error {
	return &redoubt.Error{Op: "start libguestfs", Err: failed("the appliance did not start: %s", oneLine(details)),
		Hint: "run libguestfs-test-tool as root on this node; libguestfs needs QEMU, and a kernel in /boot with its modules"}
}
