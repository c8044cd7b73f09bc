package vcenter

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// busyRetries is how often an operation is repeated after ErrBusy. The pause begins at a second, and doubles.
const busyRetries = 3

// A Client performs operations on one vCenter. It holds no state, and is safe for concurrent use.
//
// An operation returns at once when its context ends. Methods that change something return the
// changes that they made even if they fail. vCenter may still complete a change that was under way
// when the context ended. Each operation first looks at what is already done, so it can be repeated
// after any error, and the client does so for a few seconds after ErrBusy.
type Client struct {
	Connection
	// Program is the path of redoubt-vcenter. If it is empty, the program is looked for beside the
	// running one, and then in PATH.
	Program string
}

// Check logs in. Missing privileges are part of the result, and not an error.
func (c Client) Check(ctx context.Context) (About, error) {
	reply, _, err := c.run(ctx, "log in to vCenter", Request{Operation: OpCheck})
	return reply.About, err
}

// Inventory lists all VMs and templates.
func (c Client) Inventory(ctx context.Context) (Inventory, error) {
	reply, _, err := c.run(ctx, "list the VMs of vCenter", Request{Operation: OpInventory})
	return reply.Inventory, err
}

// Describe returns a VM's hardware and boot settings. It fails with ErrNoVM only if no VM has
// either UUID, and with ErrHostDown if vCenter lists the VM but has lost contact with it.
func (c Client) Describe(ctx context.Context, vm Ref) (Description, error) {
	reply, _, err := c.run(ctx, "read the VM's settings from vCenter", Request{Operation: OpDescribe, VM: vm})
	return reply.Description, err
}

// PowerOff cuts a VM's power. If the VM was already off, it returns no change and no error.
func (c Client) PowerOff(ctx context.Context, vm Ref) ([]Change, error) {
	_, changes, err := c.run(ctx, "power off the VM through vCenter", Request{Operation: OpPowerOff, VM: vm})
	return changes, err
}

// PowerOn starts a VM from its own disks. If the VM was already on, it returns no change and no error.
// It refuses with ErrRefused while the image from BootImage is still attached. If another image in
// a CD drive keeps the VM from starting, it empties that drive.
func (c Client) PowerOn(ctx context.Context, vm Ref) ([]Change, error) {
	_, changes, err := c.run(ctx, "power on the VM through vCenter", Request{Operation: OpPowerOn, VM: vm})
	return changes, err
}

// BootImage uploads the local ISO file to the VM's directory, puts it into the first CD drive, which
// it adds if there is none, makes the drive the first boot device, and powers the VM on. The caller
// must have stored Description.Boot durably.
//
// If the VM is already running with an image from an earlier call, BootImage does nothing; call
// PowerOff first to boot another image. Any other running VM is refused with ErrRunning.
func (c Client) BootImage(ctx context.Context, vm Ref, file string) ([]Change, error) {
	_, changes, err := c.run(ctx, "boot the rescue image through vCenter", Request{Operation: OpBootImage, VM: vm, Image: file})
	return changes, err
}

// RestoreBoot undoes as much of BootImage as was done, and deletes the image. It leaves the VM running
// or off, as it is. A drive that BootImage added stays, empty, if the VM is running. If vCenter refuses
// the drive's previous medium, the drive stays empty too, and one of the changes is ChangeEmptyDrive.
func (c Client) RestoreBoot(ctx context.Context, vm Ref, saved Boot) ([]Change, error) {
	_, changes, err := c.run(ctx, "restore the VM's boot settings through vCenter", Request{Operation: OpRestoreBoot, VM: vm, Boot: saved})
	return changes, err
}

// Create creates a VM with empty disks and the recorded BIOS UUID and MAC addresses, and leaves it off.
// It marks the VM with key, such as the ID of a job, and a call with the same key returns that VM.
// If any other VM has the BIOS UUID, it fails with ErrAmbiguous.
func (c Client) Create(ctx context.Context, hardware Hardware, key string) (Ref, []Change, error) {
	reply, changes, err := c.run(ctx, "create the VM through vCenter", Request{Operation: OpCreate, Hardware: hardware, Key: key})
	return reply.VM, changes, err
}

// CheckCreate looks for everything that Create needs, and changes nothing.
func (c Client) CheckCreate(ctx context.Context, hardware Hardware, key string) error {
	_, _, err := c.run(ctx, "find a place for the VM in vCenter", Request{Operation: OpCheckCreate, Hardware: hardware, Key: key})
	return err
}

func (c Client) run(ctx context.Context, op string, request Request) (Reply, []Change, error) {
	var changes []Change
	for retries := 0; ; retries++ {
		reply, made, err := c.runOnce(ctx, op, request)
		if changes = append(changes, made...); !errors.Is(err, ErrBusy) || retries == busyRetries {
			return reply, changes, err
		}
		select {
		case <-time.After(time.Second << retries):
		case <-ctx.Done():
			return reply, changes, err
		}
	}
}

func (c Client) runOnce(ctx context.Context, op string, request Request) (Reply, []Change, error) {
	address, err := ParseAddress(c.Address)
	if err != nil {
		return Reply{}, nil, err
	}
	program, err := c.program()
	if err != nil {
		f := Failure{ErrNoProgram, "the program " + ProgramName + " is not installed on this node", "install the package " + ProgramName + " on every node of the site"}
		return Reply{}, nil, f.during(op, address)
	}
	request.Connection = c.Connection
	input, err := json.Marshal(request)
	if err != nil {
		return Reply{}, nil, err
	}
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), &stdout, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // A resumed job must not race with the old program.
	cmd.WaitDelay = time.Second
	runErr := runOnOneThread(cmd)

	var changes []Change
	for decoder := json.NewDecoder(&stdout); ; {
		var reply Reply
		if decoder.Decode(&reply) != nil {
			break
		}
		switch {
		case reply.Change != nil:
			changes = append(changes, *reply.Change)
		case reply.Failure != nil:
			return Reply{}, changes, reply.Failure.during(op, address)
		case reply.Done:
			return reply, changes, nil
		}
	}
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		f := Failure{ErrUnreachable, "vCenter did not answer in time", "check that vCenter is running, and that this node can reach it"}
		return Reply{}, changes, f.during(op, address)
	case ctx.Err() != nil:
		return Reply{}, changes, &redoubt.Error{Op: op, Object: address, Err: ctx.Err()}
	}
	message := program + " ended without a result"
	if runErr != nil {
		firstLine, _, _ := strings.Cut(stderr.String(), "\n")
		message += fmt.Sprintf(" (%v) %.200s", runErr, firstLine)
	}
	f := Failure{ErrRefused, strings.TrimSpace(message), "check that " + ProgramName + " has the same version as redoubtd"}
	return Reply{}, changes, f.during(op, address)
}

// runOnOneThread keeps the starting thread alive while cmd runs, because Linux sends Pdeathsig when
// that thread ends.
func runOnOneThread(cmd *exec.Cmd) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	return cmd.Run()
}

func (c Client) program() (string, error) {
	if c.Program != "" {
		return exec.LookPath(c.Program)
	}
	if self, err := os.Executable(); err == nil {
		if path, err := exec.LookPath(filepath.Join(filepath.Dir(self), ProgramName)); err == nil {
			return path, nil
		}
	}
	return exec.LookPath(ProgramName)
}
