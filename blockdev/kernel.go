package blockdev

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/mdlayher/genetlink"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// kernel talks to this host's NBD client.
type kernel struct {
	*genetlink.Conn
	family genetlink.Family
}

func dialKernel() (*kernel, error) {
	unavailable := func(err error) error {
		return &redoubt.Error{Op: "use the kernel's NBD driver", Err: fmt.Errorf("%w: %w", redoubt.ErrUnavailable, err),
			Hint: "the kernel's NBD driver is not loaded; run \"modprobe nbd\", or use the export's socket directly with qemu, nbdfuse or libnbd"}
	}
	nl, err := genetlink.Dial(nil)
	if err != nil {
		return nil, unavailable(err)
	}
	family, err := nl.GetFamily(nlFamily)
	if err != nil {
		nl.Close()
		return nil, unavailable(err)
	}
	return &kernel{nl, family}, nil
}

// send has the kernel carry a command out; op and dev are for its errors.
func (k *kernel) send(op, dev string, command uint8, m connectMessage) ([]genetlink.Message, error) {
	data, err := m.encode()
	if err != nil {
		return nil, &redoubt.Error{Op: op, Object: dev, Err: err}
	}
	replies, err := k.Execute(genetlink.Message{Header: genetlink.Header{Command: command, Version: nlVersion}, Data: data},
		k.family.ID, netlink.Request|netlink.Acknowledge)
	return replies, kernelError(op, dev, err)
}

func (k *kernel) disconnect(index int) error {
	_, err := k.send("detach", devicePath(index), nlDisconnect, connectMessage{index: index})
	if err == nil {
		_ = restoreTimer(index) // This is for other programs. Attach repeats it, and reports a failure.
	}
	return err
}

// reconnect gives a device new connections to the export that it was attached
// to, which has size bytes now.
func (k *kernel) reconnect(m connectMessage, size uint64, warn func(string)) error {
	dev := devicePath(m.index)
	was, err := readAttached(m.index)
	if err != nil {
		return &redoubt.Error{Op: "reconnect", Object: dev, Err: err, Hint: "to attach the device, run redoubt disk attach without --reconnect"}
	}
	if err := was.same(m.backend, size); err != nil {
		return &redoubt.Error{Op: "reconnect", Object: dev, Err: err, Hint: "a file system mounted from the device would write to another disk; specify the disk that the device was attached to, or unmount and detach the device and then attach this disk"}
	}
	if doubt := was.doubt(); doubt != "" && warn != nil {
		warn(dev + ": " + doubt)
	}
	if _, err := k.send("reconnect", dev, nlReconnect, m); err != nil || size == was.size {
		return err
	}
	_, err = k.send("enlarge", dev, nlReconnect, connectMessage{index: m.index, size: size, backend: m.backend})
	return err
}

// attachedDevice is what the kernel knows of a device.
type attachedDevice struct {
	size    uint64
	backend string // "": it was attached by a program that does not say, or the kernel is older than 5.14
}

func readAttached(index int) (a attachedDevice, err error) {
	sys := "/sys/block/nbd" + strconv.Itoa(index)
	b, err := os.ReadFile(sys + "/size")
	if err != nil {
		return a, err
	}
	sectors, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 54)
	if err != nil {
		return a, err
	}
	if sectors == 0 {
		return a, fmt.Errorf("the device is not attached: %w", redoubt.ErrState)
	}
	a.size = sectors * redoubt.SectorSize
	b, err = os.ReadFile(sys + "/backend")
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	a.backend = strings.TrimSuffix(string(b), "\n")
	return a, err
}

// same returns an error that wraps redoubt.ErrState if the export cannot be the
// one that the device was attached to. It may have grown; where the kernel knows
// no name, its size is all that can be compared.
func (a attachedDevice) same(backend string, size uint64) error {
	switch {
	case a.backend != "" && a.backend != backend:
		return fmt.Errorf("the device was attached to %q, not to %q: %w", a.backend, backend, redoubt.ErrState)
	case size < a.size, size > a.size && a.backend == "":
		return fmt.Errorf("the device was attached to a disk of %d bytes, but this disk has %d bytes: %w", a.size, size, redoubt.ErrState)
	}
	return nil
}

// doubt says what same cannot prove; it is empty if the kernel knows the export's name.
func (a attachedDevice) doubt() string {
	if a.backend != "" {
		return ""
	}
	return "the kernel does not know which disk the device was attached to, so only the size was compared; if this is another disk, " +
		"or there has been a failover since, a mounted file system will corrupt the disk: in that case run redoubt disk detach --force and attach the disk again"
}

func kernelError(op, dev string, err error) error {
	e := &redoubt.Error{Op: op, Object: dev, Err: err}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		e.Err, e.Hint = fmt.Errorf("%w: %w", redoubt.ErrDenied, err), "managing NBD devices requires root (CAP_SYS_ADMIN)"
	case errors.Is(err, unix.EBUSY):
		e.Err, e.Hint = fmt.Errorf("%w: %w", redoubt.ErrState, err), "the device is in use; detach it, or let the kernel choose a free device"
	case errors.Is(err, unix.ENOSPC):
		e.Err, e.Hint = fmt.Errorf("%w: %w", redoubt.ErrState, err), "the device has not lost its connection, so it does not need to reconnect"
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV):
		e.Err = fmt.Errorf("%w: %w", redoubt.ErrNotFound, err)
	}
	return e
}

func devicePath(index int) string { return "/dev/nbd" + strconv.Itoa(index) }

func deviceIndex(dev string) (int, error) {
	s, ok := strings.CutPrefix(dev, "/dev/nbd")
	n, err := strconv.ParseUint(s, 10, 20)
	if !ok || err != nil {
		return 0, &redoubt.Error{Op: "check device", Object: dev, Hint: "the device must be an NBD device, such as /dev/nbd0", Err: redoubt.ErrInvalid}
	}
	return int(n), nil
}

// seconds rounds up, because 0 has another meaning.
func seconds(d time.Duration) uint64 { return uint64((d + time.Second - 1) / time.Second) }
