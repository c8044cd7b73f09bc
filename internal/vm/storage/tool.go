package storage

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// toolTimeout limits a query, and the start and the exit of qemu-nbd.
const toolTimeout = 30 * time.Second

// tool is a command line, with inputs that must appear neither there nor on a disk.
type tool struct {
	name    string
	args    []string
	inputs  [][]byte
	user    *syscall.Credential // nil for that of this process
	started chan int            // gets the process ID
}

func newTool(name string, args ...string) *tool {
	return &tool{name: name, args: args, started: make(chan int, 1)}
}

// input returns the path at which the program can read data.
func (t *tool) input(data []byte) string {
	t.inputs = append(t.inputs, data)
	return fmt.Sprint("/proc/self/fd/", 2+len(t.inputs))
}

// run runs the program, and may be called once. The program gets SIGTERM when ctx or this process ends.
func (t *tool) run(ctx context.Context, stdout io.Writer) error {
	runtime.LockOSThread() // Pdeathsig is sent when the thread ends
	defer runtime.UnlockOSThread()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, t.name, t.args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = stdout, &stderr, append(os.Environ(), "TZ=UTC", "LC_ALL=C")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setpgid: true}
	if t.user != nil {
		// The capability counts only on this host, for the socket and for local backing files.
		cmd.SysProcAttr.Credential, cmd.SysProcAttr.AmbientCaps = t.user, []uintptr{unix.CAP_DAC_OVERRIDE}
	}
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, toolTimeout
	for _, data := range t.inputs {
		fd, err := unix.MemfdCreate("input", unix.MFD_CLOEXEC)
		if err != nil {
			return err
		}
		f := os.NewFile(uintptr(fd), "input")
		defer f.Close()
		if _, err := f.Write(data); err != nil {
			return err
		}
		cmd.ExtraFiles = append(cmd.ExtraFiles, f)
	}
	err := cmd.Start()
	if err == nil {
		t.started <- cmd.Process.Pid
		err = cmd.Wait()
	}
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return &redoubt.Error{Op: "run", Object: t.name, Err: exec.ErrNotFound,
			Hint: "install the program: qemu-img and qemu-nbd are in the package qemu-utils, and rbd and rados are in ceph-common"}
	case err != nil:
		return &redoubt.Error{Op: "run", Object: t.name, Err: fmt.Errorf("%s (%w)", bytes.TrimSpace(stderr.Bytes()), err)}
	}
	return nil
}

func (t *tool) output(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, toolTimeout)
	defer cancel()
	var out bytes.Buffer
	err := t.run(ctx, &out)
	return out.Bytes(), err
}

// decode reads the JSON that the program prints.
func (t *tool) decode(ctx context.Context, result any) error {
	out, err := t.output(ctx)
	if err != nil {
		return err
	}
	return json.Unmarshal(out, result)
}
