package proxmox

// Two small volumes travel with a VM's definition instead of its cuts: the TPM state, which QEMU does not
// open, and the cloud-init drive. They contain secrets, so they pass to and from qemu-img in memory.

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"regexp"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// TPMSize is the size with which Proxmox creates the volume.
const TPMSize = 4 << 20

// volumeOf returns the address and format of a drive's volume. The address is empty if there is none.
func (c *Conn) volumeOf(ctx context.Context, d *libvirt.Domain, key string) (address, format string, _ error) {
	conf, err := ParseConfig(d.XML)
	if conf[key] == "" {
		return "", "", err
	}
	k := conf.disk(key, "")
	address, err = c.Activate(ctx, k.Source)
	return address, k.Driver.Type, err
}

// LoadTPM returns the content of a VM's TPM volume without its trailing zeros, or nil if the VM has none.
func (c *Conn) LoadTPM(ctx context.Context, d *libvirt.Domain) ([]byte, error) {
	address, format, err := c.volumeOf(ctx, d, vm.ProxmoxTPM)
	if address == "" {
		return nil, err
	}
	state, err := ReadTPM(func() ([]byte, error) { return readVolume(ctx, address, format) })
	if err != nil {
		return nil, &redoubt.Error{Op: "read the TPM state of VM", Object: d.Name, Err: err}
	}
	return state, nil
}

var cloudInitVolume = regexp.MustCompile(`[:/](vm-\d+-)?cloudinit(\.\w+)?(,|$)`)

// LoadCloudInit returns the content of a drive, in any format and on any storage. It returns nil
// unless that is the VM's cloud-init drive.
func (c *Conn) LoadCloudInit(ctx context.Context, d *libvirt.Domain, key string) ([]byte, error) {
	if conf, err := ParseConfig(d.XML); !cloudInitVolume.MatchString(conf[key]) {
		return nil, err
	}
	address, format, err := c.volumeOf(ctx, d, key)
	if err != nil {
		return nil, err
	}
	return readVolume(ctx, address, format)
}

// readVolume returns the first 4 MiB, which is the size of both kinds of volume.
func readVolume(ctx context.Context, address, format string) ([]byte, error) {
	return qemuImg(ctx, nil, "dd", "-U", "-f", format, "-O", "raw", "bs=4M", "count=1", "if="+address, "of=/dev/fd/3")
}

// ReadTPM returns a TPM volume without its trailing zeros. swtpm may be writing, so it calls read until two results agree.
func ReadTPM(read func() ([]byte, error)) (previous []byte, _ error) {
	for try := range 6 {
		state, err := read()
		if err != nil {
			return nil, err
		}
		if try > 0 && bytes.Equal(state, previous) {
			return bytes.Clone(bytes.TrimRight(state, "\x00")), nil // the clone frees the zeros
		}
		previous = state
	}
	return nil, fmt.Errorf("the TPM's state changed during each read: %w", redoubt.ErrUnavailable)
}

// StoreTPM durably replaces the TPM state of a VM that is off. It does nothing if state is empty or the VM has no TPM.
func (c *Conn) StoreTPM(ctx context.Context, d *libvirt.Domain, state []byte) error {
	failed := func(err error) error {
		return &redoubt.Error{Op: "write the TPM state of VM", Object: d.Name, Err: err}
	}
	if len(state) == 0 {
		return nil
	} else if len(state) > TPMSize {
		return failed(fmt.Errorf("the state is larger than 4 MiB: %w", redoubt.ErrInvalid))
	}
	address, format, err := c.volumeOf(ctx, d, vm.ProxmoxTPM)
	if address == "" {
		return err
	}
	if run, _ := c.Process(d.Name); run > 0 {
		return failed(fmt.Errorf("the VM is running: %w", redoubt.ErrState))
	}
	// swtpm shrinks a raw file to the size of its state.
	if info, err := os.Stat(address); err == nil && format == "raw" && info.Mode().IsRegular() && info.Size() < TPMSize {
		if err := os.Truncate(address, TPMSize); err != nil {
			return failed(err)
		}
	}
	whole := make([]byte, TPMSize)
	copy(whole, state)
	// The default cache mode of convert never syncs.
	if _, err := qemuImg(ctx, whole, "convert", "-n", "-t", "writethrough", "-f", "raw", "-O", format, "/dev/fd/3", address); err != nil {
		return failed(err)
	}
	return nil
}

// qemuImg runs qemu-img with a file in memory as /dev/fd/3, and returns the file's content afterwards.
func qemuImg(ctx context.Context, content []byte, args ...string) ([]byte, error) {
	fd, err := unix.MemfdCreate("tpm", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "tpm")
	defer f.Close()
	if _, err := f.WriteAt(content, 0); err != nil {
		return nil, err
	}
	if _, err := execute(ctx, "qemu-img", append([]string{"qemu-img"}, args...), f); err != nil {
		return nil, err
	}
	return io.ReadAll(f)
}
