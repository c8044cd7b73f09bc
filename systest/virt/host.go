package virt

import (
	"bufio"
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

//go:embed host.sh
var furnish string

// Patience bounds what emulation takes on a busy machine.
const Patience = 5 * time.Minute

// Host is a hypervisor host. Outside of libvirt's folders and /run it sees the test's files.
type Host struct {
	Dir    string // a short path that QEMU's user can reach, for images
	Socket string // of libvirtd, for a program that does not run In the host

	t        testing.TB
	options  Options
	holder   string // the process that has the namespaces
	libvirtd *exec.Cmd

	// Only a Proxmox node has these.
	askAgent func(request string) (reply string, _ error)
	ssh      []string // begins a command line, if the node is another computer
}

// Options select the hypervisor of a host. The zero value is the installed libvirt, with emulation.
type Options struct {
	KVM       bool // guests may use /dev/kvm; see KVMWorks
	Backports bool // libvirt and QEMU are those of Debian's backports
	// SharedLoopback leaves the host in the test's network, where it reaches a Ceph. It then
	// cannot have virtual networks.
	SharedLoopback bool
}

// NewHost starts a host that ends with the test. Where there can be none the test is
// skipped, with the reason.
func NewHost(t testing.TB) *Host {
	t.Helper()
	return NewHostWith(t, Options{})
}

// NewHostWith is NewHost with another hypervisor.
func NewHostWith(t testing.TB, o Options) *Host {
	t.Helper()
	Require(t)
	h := newHost(t)
	h.options, h.Socket = o, filepath.Join(h.Dir, "libvirt-sock")
	h.hold(o)
	h.StartLibvirtd()
	t.Cleanup(h.KillLibvirtd)
	return h
}

func newHost(t testing.TB) *Host {
	dir, err := os.MkdirTemp("", "hv")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	must(t, os.Chmod(dir, 0o755))
	return &Host{t: t, Dir: dir}
}

// Require skips the test unless it can start hosts, and the named tools are installed.
func Require(t testing.TB, tools ...string) {
	t.Helper()
	if os.Geteuid() != 0 {
		leaveOut(t, "they need root")
	}
	for _, tool := range append(tools, "libvirtd") {
		if _, err := exec.LookPath(tool); err != nil {
			leaveOut(t, "they need "+tool+", which `make deps` installs")
		}
	}
}

// For returns the same host for a subtest, which its errors then fail.
func (h *Host) For(t testing.TB) *Host {
	sub := *h
	sub.t = t
	return &sub
}

// Backports returns the folder with the unpacked packages of Debian's backports, and downloads them the first time.
func Backports(t testing.TB) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "bash", "-c", `bash "$(dirname "$(go env GOMOD)")/scripts/backports.sh"`)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("scripts/backports.sh: %v: %s", err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func leaveOut(t testing.TB, why any) {
	t.Helper()
	t.Skip("virtual machines are not tested:", why)
}

func (h *Host) hold(o Options) {
	packages := ""
	if o.Backports {
		packages = Backports(h.t)
	}
	cmd := exec.Command("sh", "-c", furnish, "host", h.Dir, strconv.FormatBool(o.KVM), packages, strconv.FormatBool(o.SharedLoopback))
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Setpgid: true}
	if !o.SharedLoopback {
		cmd.SysProcAttr.Unshareflags |= syscall.CLONE_NEWNET
	}
	in, err := cmd.StdinPipe()
	h.must(err)
	out, err := cmd.StdoutPipe()
	h.must(err)
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		leaveOut(h.t, err)
	}
	h.t.Cleanup(func() { in.Close(); cmd.Wait() })
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		h.t.Fatal("the host does not come up:", line)
	}
	h.holder = strconv.Itoa(cmd.Process.Pid)
}

// In begins a command line that runs a program with the host's folders, where it finds
// libvirt as on any host, and with the test's network.
func (h *Host) In() []string { return []string{"nsenter", "--target", h.holder, "--mount"} }

// Command runs a program with the host's folders and network.
func (h *Host) Command(ctx context.Context, argv ...string) *exec.Cmd {
	if h.ssh != nil {
		words := slices.Clone(h.ssh)
		for _, word := range argv {
			words = append(words, "'"+strings.ReplaceAll(word, "'", `'\''`)+"'")
		}
		return exec.CommandContext(ctx, words[0], words[1:]...)
	}
	argv = append(append(h.In(), "--net"), argv...)
	return exec.CommandContext(ctx, argv[0], argv[1:]...)
}

// Path returns where the test sees a file of the host.
func (h *Host) Path(path string) string { return filepath.Join("/proc", h.holder, "root", path) }

// Namespace returns the path of the host's network namespace.
func (h *Host) Namespace() string { return filepath.Join("/proc", h.holder, "ns/net") }

// StartLibvirtd returns when libvirtd answers.
func (h *Host) StartLibvirtd() {
	h.t.Helper()
	h.libvirtd = h.Command(context.Background(), "sh", "-c", "exec libvirtd 2>>/var/log/libvirt/libvirtd.log")
	h.must(h.libvirtd.Start())
	h.Until("libvirtd", func() error {
		_, err := h.Try("list")
		return err
	})
}

// KillLibvirtd is kill -9. Guests run on.
func (h *Host) KillLibvirtd() {
	h.libvirtd.Process.Kill()
	h.libvirtd.Wait()
}

// Run runs a program that must succeed, and returns its standard output.
func (h *Host) Run(argv ...string) string {
	h.t.Helper()
	return run(h.t, h.Command(h.t.Context(), argv...))
}

func run(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

// Try runs virsh and returns what it prints.
func (h *Host) Try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	out, err := h.Command(ctx, append([]string{"env", "LC_ALL=C", "virsh", "--quiet", "--connect", "qemu:///system"}, args...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("virsh %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// Virsh is Try for what must succeed.
func (h *Host) Virsh(args ...string) string {
	h.t.Helper()
	out, err := h.Try(args...)
	h.must(err)
	return out
}

// Until waits for ok to return nil.
func (h *Host) Until(what string, ok func() error) {
	h.t.Helper()
	for end := time.Now().Add(Patience); ; time.Sleep(300 * time.Millisecond) {
		err := ok()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			log, _ := os.ReadFile(h.Path("/var/log/libvirt/libvirtd.log"))
			h.t.Fatalf("waiting for %s: %v\n%s", what, err, log[max(0, len(log)-2000):])
		}
	}
}

func (h *Host) must(err error) {
	h.t.Helper()
	must(h.t, err)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
