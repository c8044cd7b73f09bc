package guest

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

//go:embed init.sh
var initScript []byte

//go:embed serve.sh
var serveScript []byte

// Host is the address under which a guest reaches this host's loopback.
const Host = "10.0.2.2"

// Machine is a guest that runs. It is for one goroutine.
type Machine struct {
	cmd     *exec.Cmd
	done    chan struct{} // closed when QEMU has ended
	conn    net.Conn
	lines   *bufio.Reader
	console string
}

// Boot starts a guest whose files lie in dir, a short path, and waits until it
// takes commands. redoubt is a static program that becomes the guest's
// /bin/redoubt, and kernel is as in Contents. The error wraps ErrNoPackages where
// there is no QEMU or no way to get packages.
func Boot(ctx context.Context, dir, redoubt, kernel string) (*Machine, error) {
	// QEMU 7.2 can corrupt the flags after CMPXCHG16B, which crashes Linux 6.12.
	return BootOnline(ctx, dir, Contents{
		Modules:  []string{"nbd", "ext4"},
		Programs: []string{"sbin/mke2fs", "sbin/nbd-client"},
		Files:    map[string]string{"bin/redoubt": redoubt},
		Kernel:   kernel,
	}, "", "-cpu", "qemu64,-cx16")
}

// BootOnline is like Boot for a guest with the given contents and further arguments of QEMU. network
// is appended to the options of QEMU's user network.
func BootOnline(ctx context.Context, dir string, c Contents, network string, qemu ...string) (*Machine, error) {
	c.Init, c.Modules = initScript, append([]string{"virtio_pci", "virtio_net", "virtio_console"}, c.Modules...)
	return start(ctx, dir, c, append([]string{"-netdev", "user,id=n" + network, "-device", "virtio-net-pci,netdev=n,romfile="}, qemu...)...)
}

// BootOffline is like Boot for a guest with the given contents and further arguments of QEMU. It has no network.
func BootOffline(ctx context.Context, dir string, c Contents, qemu ...string) (*Machine, error) {
	c.Init, c.Modules = initScript, append([]string{"virtio_pci", "virtio_console"}, c.Modules...)
	return start(ctx, dir, c, append([]string{"-nic", "none"}, qemu...)...)
}

// start boots c, whose first process has /serve.sh run, with these further devices.
func start(ctx context.Context, dir string, c Contents, devices ...string) (*Machine, error) {
	qemu, err := exec.LookPath("qemu-system-x86_64")
	if err != nil {
		return nil, fmt.Errorf("%w: %w (qemu-system-x86)", ErrNoPackages, err)
	}
	initramfs := filepath.Join(dir, "initramfs")
	serve := filepath.Join(dir, "serve.sh")
	if err := os.WriteFile(serve, serveScript, 0o644); err != nil {
		return nil, err
	}
	c.Files = maps.Clone(c.Files)
	c.Files["serve.sh"] = serve
	kernel, err := Image(ctx, initramfs, c)
	if err != nil {
		return nil, err
	}
	port := filepath.Join(dir, "port")
	l, err := net.Listen("unix", port)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	m := &Machine{done: make(chan struct{}), console: filepath.Join(dir, "console")}
	m.cmd = exec.Command(qemu, "-accel", "tcg", "-M", "pc", "-m", "512", "-nodefaults", "-no-user-config", "-display", "none", "-no-reboot",
		"-kernel", kernel, "-initrd", initramfs, "-append", "console=ttyS0 panic=-1 no_timer_check printk.devkmsg=on quiet loglevel=6",
		"-serial", "file:"+m.console,
		"-device", "virtio-serial-pci", "-chardev", "socket,id=c,path="+port, "-device", "virtserialport,chardev=c")
	m.cmd.Args = append(m.cmd.Args, devices...)
	m.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	var stderr strings.Builder
	m.cmd.Stderr = &stderr
	if err := m.cmd.Start(); err != nil {
		return nil, err
	}
	go func() { m.cmd.Wait(); close(m.done) }()
	if d, ok := ctx.Deadline(); ok {
		l.(*net.UnixListener).SetDeadline(d)
	}
	go func() { // a QEMU that ends does not connect
		select {
		case <-m.done:
			l.Close()
		case <-ctx.Done():
			l.Close()
		}
	}()
	if m.conn, err = l.Accept(); err != nil {
		m.Kill()
		return nil, fmt.Errorf("QEMU does not come up: %w: %s", err, stderr.String())
	}
	m.lines = bufio.NewReader(m.conn)
	if _, err := m.answer(ctx); err != nil {
		m.Kill()
		return nil, fmt.Errorf("the guest does not come up: %w\n%s", err, m.Console())
	}
	return m, nil
}

// Run has the guest's shell run a line and returns what it prints; a status
// other than 0 is an error.
func (m *Machine) Run(ctx context.Context, line string) (string, error) {
	if _, err := fmt.Fprintln(m.conn, line); err != nil {
		return "", err
	}
	out, err := m.answer(ctx)
	if err != nil {
		return out, fmt.Errorf("guest: %s: %w: %s", line, err, out)
	}
	return out, nil
}

// answer reads up to the mark that ends a command's output.
func (m *Machine) answer(ctx context.Context) (string, error) {
	deadline, _ := ctx.Deadline()
	m.conn.SetReadDeadline(deadline)
	var out strings.Builder
	for {
		line, err := m.lines.ReadString('\n')
		if err != nil {
			return out.String(), err
		}
		text, mark, ok := strings.Cut(strings.TrimRight(line, "\r\n"), "@@")
		if !ok {
			out.WriteString(line)
			continue
		}
		out.WriteString(text)
		_, status, _ := strings.Cut(mark, " ")
		if n, err := strconv.Atoi(status); err != nil || n != 0 {
			return out.String(), errors.New("exit status " + status)
		}
		return out.String(), nil
	}
}

// Console returns what the guest's kernel said.
func (m *Machine) Console() string {
	b, err := os.ReadFile(m.console)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// Kill is the guest's power cut.
func (m *Machine) Kill() {
	m.cmd.Process.Kill()
	<-m.done
	if m.conn != nil {
		m.conn.Close()
	}
}

// patience bounds what emulation takes on a busy host.
const patience = 4 * time.Minute

// WithPatience returns a context for one command or a boot.
func WithPatience(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, patience)
}
