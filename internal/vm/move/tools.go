package move

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"syscall"

	"github.com/redoubt-dr/redoubt"
)

// runTool runs a program that ends with this process: an orphan would write on behind the
// next command's back.
func runTool(ctx context.Context, stdout io.Writer, name string, args ...string) error {
	runtime.LockOSThread() // the signal comes when the thread ends
	defer runtime.UnlockOSThread()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdout, cmd.Stderr = stdout, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	switch err := cmd.Run(); {
	case errors.Is(err, exec.ErrNotFound):
		return &redoubt.Error{Op: "run", Object: name, Err: redoubt.ErrNotFound, Hint: "install the program: qemu-img is in the package qemu-utils, and lvm is in lvm2"}
	case err != nil:
		return &redoubt.Error{Op: "run " + name, Object: args[0], Err: fmt.Errorf("%s (%w)", bytes.TrimSpace(stderr.Bytes()), err)}
	}
	return nil
}

// askTool reads the JSON that a program prints.
func askTool(ctx context.Context, answer any, name string, args ...string) error {
	var out bytes.Buffer
	if err := runTool(ctx, &out, name, args...); err != nil {
		return err
	}
	return json.Unmarshal(out.Bytes(), answer)
}
