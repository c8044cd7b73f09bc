package appliance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// HelperArgument is the first argument of redoubtd when it runs as a part of this package.
const HelperArgument = "files-helper"

const (
	cacheDir   = "/var/cache/redoubt-files"
	imageDir   = cacheDir + "/appliance"
	searchPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

	// The helper's first message is one of these bytes, followed by the path of its directory.
	withKVM, withoutKVM = 'K', 'E'
	// The names of the helper's sockets, in the order in which it passes them.
	nbdSocket, agentSocket = "nbd", "agent"
)

// Main runs redoubtd as a part of this package. The modes "prepare" and "serve" are the two steps of
// redoubt-files@.service.
func Main(mode string) error {
	switch mode {
	case "prepare":
		return prepare(context.Background())
	case "serve":
		return serve()
	case "agent":
		return runAgent()
	}
	return fmt.Errorf("unknown mode %q", mode)
}

// prepare builds the appliance's image from the host's packages, unless it is up to date. It runs as
// root and sees no data of a guest. libguestfs could build the image itself, but on Ubuntu only root can
// read the kernel, and an image that helpers could write would let one of them tamper with the next.
func prepare(ctx context.Context) error {
	inputs, _ := filepath.Glob("/usr/lib*/guestfs/supermin.d")
	multiarch, _ := filepath.Glob("/usr/lib/*/guestfs/supermin.d")
	if inputs = append(inputs, multiarch...); len(inputs) == 0 {
		return nil // the distribution ships a finished image
	}
	var host unix.Utsname
	if err := unix.Uname(&host); err != nil {
		return err
	}
	const script = `umask 022 && mkdir -p "$1" && supermin --build --if-newer --lock "$1/lock" --copy-kernel -f ext2 --host-cpu "$3" "$4" -o "$2" &&
		touch "$2/README.fixed" && chmod -R a+rX "$1"`
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", script, "sh", cacheDir, imageDir, unix.ByteSliceToString(host.Machine[:]), inputs[0])
	cmd.Env = append(os.Environ(), searchPath)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGKILL) }
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot build the image: %s (%w)", oneLine(string(out)), err)
	}
	return nil
}

// serve is the helper. Its standard input is the connection to the daemon.
func serve() (err error) {
	if os.Geteuid() == 0 {
		return errors.New("the helper must not run as root")
	}
	runtime.LockOSThread() // guestfish inherits the next setting from this thread
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("/var/tmp", "redoubt-files-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := sendListeners(dir); err != nil {
		return err
	}

	cmd := exec.Command("guestfish", "--no-progress-bars")
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = dir, os.Stdin, os.Stdin, os.Stdin
	cmd.Env = []string{searchPath, "LIBGUESTFS_BACKEND=direct", "HOME=" + dir, "TMPDIR=" + dir, "XDG_RUNTIME_DIR=" + dir}
	if _, err := os.Stat(imageDir); err == nil {
		cmd.Env = append(cmd.Env, "LIBGUESTFS_PATH="+imageDir)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	kill := func() { _ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) } // the group may be gone already
	go func() {
		for err := error(unix.EINTR); errors.Is(err, unix.EINTR); {
			_, err = unix.Poll([]unix.PollFd{{Fd: 0, Events: unix.POLLRDHUP}}, -1)
		}
		kill()
	}()
	_ = cmd.Wait() // guestfish has sent its error to the daemon
	kill()
	return nil
}

func sendListeners(dir string) error {
	var listeners []int
	for _, name := range []string{nbdSocket, agentSocket} {
		fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		if err := errors.Join(unix.Bind(fd, &unix.SockaddrUnix{Name: filepath.Join(dir, name)}), unix.Listen(fd, maxVolumes+1)); err != nil {
			return err
		}
		listeners = append(listeners, fd)
	}
	hello := []byte{withoutKVM}
	if fd, err := unix.Open("/dev/kvm", unix.O_RDWR|unix.O_CLOEXEC, 0); err == nil {
		defer unix.Close(fd)
		hello[0] = withKVM
	}
	return unix.Sendmsg(0, append(hello, dir...), unix.UnixRights(listeners...), nil, 0)
}
