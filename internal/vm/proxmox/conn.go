// Package proxmox controls the VMs of this Proxmox VE node, and describes them as libvirt.Domain.
// The name of a VM is its VMID.
//
// It reads /etc/pve, /proc and QEMU's sockets directly, because each of Proxmox's programs takes about
// a second to start. It changes Proxmox's files only through those programs. QEMU and the guest agent
// serve one client at a time, so no connection to them is kept.
package proxmox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

const (
	// These limits apply if the context has no deadline.
	callLimit    = 2 * time.Minute
	programLimit = 10 * time.Minute // a start includes the VM's hook script

	pollEvery = 200 * time.Millisecond
	runDir    = "/run/qemu-server/"
)

// Conn gives access to Proxmox on this node. It is safe for concurrent use, and there is nothing to close.
//
// Errors wrap redoubt.ErrUnavailable if Proxmox or QEMU did not answer (the call may have taken effect),
// redoubt.ErrNotFound for a VM that is not on this node, and redoubt.ErrState for what the VM's state
// does not allow.
type Conn struct {
	root string

	mu      sync.Mutex
	ids     map[uuid.UUID]string // the VMID of each identity seen, which cannot change
	last    map[string]lastRun
	kept    map[string]net.Conn // see PauseAtPowerOff
	storage string              // the content of storage.cfg for which paths is valid
	paths   map[string]string   // by volume ID
	checked time.Time           // when Check last succeeded
}

// New returns a Conn, and does no I/O. root is put before /etc/pve, /run and /proc, and is empty except in tests.
func New(root string) *Conn {
	return &Conn{root: root, ids: map[uuid.UUID]string{}, last: map[string]lastRun{}, kept: map[string]net.Conn{}, paths: map[string]string{}}
}

// Root returns the argument of New.
func (c *Conn) Root() string { return c.root }

// Installed reports whether this computer has qm.
func Installed() bool {
	_, err := lookPath("qm")
	return err == nil
}

// Kind returns vm.Proxmox.
func (c *Conn) Kind() vm.Kind { return vm.Proxmox }

// Present reports whether the mount point of the cluster file system exists.
func (c *Conn) Present() bool {
	_, err := os.Stat(c.root + "/etc/pve")
	return !errors.Is(err, os.ErrNotExist)
}

// HasInterface reports whether a network interface exists.
func (c *Conn) HasInterface(_ context.Context, name string) bool {
	_, err := net.InterfaceByName(name)
	return err == nil
}

var release = regexp.MustCompile(`(?m)^pve-manager/((\d+)\.[^/\s]*)`)

// Check returns nil if this release of Proxmox VE is supported. A success is remembered for an hour.
func (c *Conn) Check(ctx context.Context) error {
	if _, err := c.node(); err != nil {
		return err
	}
	c.mu.Lock()
	recent := time.Since(c.checked) < time.Hour
	c.mu.Unlock()
	if recent {
		return nil
	}
	out, err := c.Run(ctx, "pveversion")
	if err == nil {
		err = checkRelease(string(out))
	}
	if err == nil {
		c.mu.Lock()
		c.checked = time.Now()
		c.mu.Unlock()
	}
	return err
}

func checkRelease(pveversion string) error {
	var err error
	if m := release.FindStringSubmatch(pveversion); m == nil {
		err = fmt.Errorf("pveversion printed %.80q, which names no release: %w", pveversion, redoubt.ErrInvalid)
	} else if m[2] != "9" {
		err = fmt.Errorf("this node has Proxmox VE %s, and only release 9 is supported: %w", m[1], redoubt.ErrState)
	} else {
		return nil
	}
	return &redoubt.Error{Op: "check the release of", Object: "Proxmox VE", Err: err, Hint: "see docs/guides/proxmox.md for the requirements"}
}

// Run runs a program and returns its standard output. Under systemd the program runs as a unit of its
// own, because a QEMU started by qm would otherwise inherit the daemon's sandbox. Such a program
// has its own /tmp, and continues if ctx ends.
func (c *Conn) Run(ctx context.Context, program string, args ...string) (stdout []byte, _ error) {
	path, err := lookPath(program)
	if err != nil {
		return nil, &redoubt.Error{Op: "run", Object: program, Err: err}
	}
	line := append([]string{path}, args...)
	if _, err := os.Stat(c.root + "/run/systemd/system"); err == nil && os.Getenv("INVOCATION_ID") != "" {
		line = asUnit(line)
	}
	return execute(ctx, program, line)
}

func asUnit(line []string) []string {
	// KillMode lets what a hook script or a storage plug-in has started outlive the program.
	out := []string{"systemd-run", "--quiet", "--wait", "--pipe", "--collect", "--property=KillMode=process", "--"}
	for _, word := range line {
		out = append(out, strings.ReplaceAll(word, "$", "$$"))
	}
	return out
}

// execute runs a command line. The files become its descriptors from 3 on.
func execute(ctx context.Context, program string, line []string, files ...*os.File) ([]byte, error) {
	ctx, cancel := limit(ctx, programLimit)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles, cmd.WaitDelay = &stdout, &stderr, files, 10*time.Second
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // qm cleans up after this signal
	err := cmd.Run()
	switch text := strings.TrimSpace(stderr.String()); {
	case err == nil, errors.Is(err, exec.ErrWaitDelay): // a child of the program has kept its output open
		return stdout.Bytes(), nil
	case ctx.Err() != nil:
		err = fmt.Errorf("%w: %w", ctx.Err(), redoubt.ErrUnavailable)
	case text != "":
		err = fmt.Errorf("%s (%w)", strings.Join(strings.Fields(text[max(0, len(text)-2000):]), " "), err)
	}
	return stdout.Bytes(), &redoubt.Error{Op: "run", Object: program, Err: err}
}

func lookPath(program string) (string, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		if sbin, err := exec.LookPath("/usr/sbin/" + program); err == nil {
			return sbin, nil
		}
	}
	return path, err
}

func (c *Conn) qm(ctx context.Context, args ...string) error {
	_, err := c.Run(ctx, "qm", args...)
	return err
}

// limit gives ctx a timeout unless it has a deadline.
func limit(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d)
}

// poll calls done until it returns true or ctx ends.
func poll(ctx context.Context, every time.Duration, done func() bool) error {
	for range uptime.NowAndEvery(ctx, every) {
		if done() {
			return nil
		}
	}
	return ctx.Err()
}
