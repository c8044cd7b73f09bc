package blockdev

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// AttachOptions says which export becomes which kernel device.
type AttachOptions struct {
	Device string // such as "/dev/nbd0"; empty: the kernel chooses a free one
	Socket string // path of the server's unix socket
	// Dial connects to the server instead of Socket, once per connection. The
	// connections must be plain sockets (unix or TCP).
	Dial        func(ctx context.Context) (net.Conn, error)
	Export      string
	Connections int // default 1; more need a server with CAN_MULTI_CONN
	// BlockSize is the size of the device's sectors in bytes, 512 to 4096. Default:
	// what the server says that the disk has, else 512. Partition tables count in
	// sectors, so a disk keeps those that it was made with.
	BlockSize int
	// Timeout is how long the kernel waits for an answer before it gives the
	// connection up for good: users get I/O errors then, also if the server is back.
	// Default 0: for ever; what was on its way when a connection was lost is sent
	// again over the next one, within about three seconds if the device has one connection.
	Timeout time.Duration
	// DeadTimeout is how long requests wait for a reconnection after the last
	// connection was lost, before they fail. Default 0: not at all.
	DeadTimeout time.Duration
	// Reconnect replaces the connections that Device has lost; with none lost it
	// changes nothing. The device, its users and their requests stay, and so do its
	// sectors, and its timeouts where those here are 0. Another export than the one
	// that the device was attached to is refused.
	Reconnect bool
	// Temporary makes the kernel delete the device when it is detached.
	Temporary bool
	// Share marks the device of an iSCSI share. It is the disk's writer even before it has written, and
	// is refused if the disk has another.
	Share bool
	// Warn, if set, is told when a device is connected again of which the kernel does
	// not know what it was attached to, and when the device will not outlast a long
	// pause of the server, or will resume late. It is called before Attach returns.
	Warn func(warning string)
}

// Attach connects to an export and hands the connections to the kernel, with
// the server's flags, so that the kernel sends flush, FUA, trim and zeroing and
// uses all connections. It returns the path of the device. It needs root.
// Errors wrap redoubt.ErrUnavailable where the kernel has no NBD,
// redoubt.ErrState if the device is in use, redoubt.ErrDenied without privilege.
func Attach(ctx context.Context, o AttachOptions) (dev string, err error) {
	m := connectMessage{index: -1, timeout: seconds(o.Timeout), deadTimeout: seconds(o.DeadTimeout)}
	if o.Device != "" {
		if m.index, err = deviceIndex(o.Device); err != nil {
			return "", err
		}
	}
	if o.Reconnect && o.Device == "" {
		return "", &redoubt.Error{Op: "reconnect", Object: o.Export, Err: redoubt.ErrInvalid, Hint: "specify the NBD device that has lost its connection"}
	}
	runtime.LockOSThread() // See describeDevice.
	defer runtime.UnlockOSThread()
	k, err := dialKernel()
	if err != nil {
		return "", err
	}
	defer k.Close()

	var first agreed
	for i := range max(o.Connections, 1) {
		f, got, err := o.connect(ctx)
		if err != nil {
			return "", err
		}
		defer f.Close() // the kernel holds the socket by itself
		if i == 0 {
			first = got
		} else if got.flags&flagMultiConn == 0 || got.size != first.size {
			return "", &redoubt.Error{Op: "attach", Object: o.Export, Err: fmt.Errorf("the NBD server does not allow several connections: %w", redoubt.ErrInvalid)}
		}
		m.fds = append(m.fds, int(f.Fd()))
	}
	m.backend = backend(first.description, o.Export)
	if o.Reconnect {
		if !first.queued { // The server has been replaced by an older one.
			o.setTimer(m.index, false)
		}
		return o.Device, k.reconnect(m, first.size, o.Warn)
	}
	m.size, m.flags, m.blockSize = first.size, first.flags, uint64(o.sector(first))
	if o.Temporary {
		m.clientFlags = destroyOnDisconnect
	}
	replies, err := k.send("attach", o.Device, nlConnect, m)
	if err != nil {
		return "", err
	}
	for _, r := range replies {
		if m.index >= 0 {
			break
		}
		if m.index, err = decodeIndex(r.Data); err != nil {
			m.index = -1
		}
	}
	if m.index < 0 {
		return "", &redoubt.Error{Op: "attach", Object: o.Export, Err: errors.New("the kernel did not report which NBD device it chose")}
	}
	o.setTimer(m.index, first.queued)
	if first.flags&flagReadOnly != 0 && o.Warn != nil {
		o.Warn(devicePath(m.index) + " is read-only, because the disk is read-only or has another writer; to write, detach the device and attach it again when that has changed")
	}
	return devicePath(m.index), nil
}

// sector is the size of the sectors that the device gets.
func (o *AttachOptions) sector(got agreed) int {
	if o.BlockSize > 0 {
		return o.BlockSize
	}
	if n := int(got.sector); n > redoubt.SectorSize && n <= 4096 && n&(n-1) == 0 {
		return n
	}
	return redoubt.SectorSize
}

// backend names an export for the kernel, which keeps it with the device. The
// server's description tells the group, and an export of a recovery point from the
// group's own disk. WriteThrough is part of the name, so that a reconnection cannot drop it.
func backend(description, export string) string {
	export, writeThrough := strings.CutSuffix(export, WriteThrough)
	name, _ := splitEra(export) // the description has the era
	if writeThrough {
		name += WriteThrough
	}
	return strings.TrimPrefix(description+"/"+name, "/")
}

// describeDevice lets the server recognise the connections that a device already has. It identifies
// the device by its attribute "pid", which is the ID of the thread that attaches it, not of the process.
func (o *AttachOptions) describeDevice() *deviceOption {
	d := &deviceOption{share: o.Share, attachedBy: int32(unix.Gettid())}
	if o.Reconnect {
		pid, _ := strconv.ParseInt(sysfs.Device("/sys/block/"+filepath.Base(o.Device)).Attribute("pid"), 10, 32) // 0 if it is not attached
		d.attachedBy = int32(pid)
	}
	return d
}

// connect negotiates one connection and returns its socket.
func (o *AttachOptions) connect(ctx context.Context) (*os.File, agreed, error) {
	dial := o.Dial
	if dial == nil {
		dial = func(ctx context.Context) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", o.Socket)
		}
	}
	nc, err := dial(ctx)
	if err != nil {
		return nil, agreed{}, &redoubt.Error{Op: "connect to export", Object: o.Export, Err: err, Hint: "check that redoubtd is running and that the path of its NBD socket is correct"}
	}
	defer nc.Close()
	if t, ok := ctx.Deadline(); ok {
		nc.SetDeadline(t)
	}
	got, err := negotiateQueue(nc, o.Export, o.describeDevice())
	if err == nil {
		err = got.refuseCopy(o.Export)
	}
	if err != nil {
		return nil, agreed{}, err
	}
	sock, ok := nc.(interface{ File() (*os.File, error) })
	if !ok {
		return nil, agreed{}, &redoubt.Error{Op: "attach", Object: o.Export, Err: fmt.Errorf("the kernel needs a plain socket, but the connection is a %T: %w", nc, redoubt.ErrInvalid)}
	}
	f, err := sock.File()
	return f, got, err
}

// Detach writes out what was written to a device, and disconnects it. One that is
// mounted, or used in another way, is refused with redoubt.ErrState.
func Detach(dev string) error {
	return withDevice(dev, func(k *kernel, index int) error {
		// Closing a writable descriptor would make udev read the partition table of the disconnected device.
		f, err := os.OpenFile(dev, os.O_RDONLY|unix.O_EXCL, 0)
		if errors.Is(err, unix.EBUSY) {
			return &redoubt.Error{Op: "detach", Object: dev, Err: fmt.Errorf("the device is in use: %w", redoubt.ErrState),
				Hint: "unmount the device first; --force detaches it while it is in use, and writes that were not synced are lost"}
		}
		if err != nil {
			return k.disconnect(index) // says more
		}
		defer f.Close() // later, so that nobody mounts it meanwhile
		if err := f.Sync(); err != nil {
			return &redoubt.Error{Op: "detach", Object: dev, Err: err,
				Hint: "the latest writes cannot be flushed; reconnect the device with redoubt disk attach --reconnect, or discard them with --force"}
		}
		return k.disconnect(index)
	})
}

// DetachForce disconnects a device whoever uses it: what they have not synced is lost.
func DetachForce(dev string) error {
	return withDevice(dev, (*kernel).disconnect)
}

func withDevice(dev string, do func(k *kernel, index int) error) error {
	index, err := deviceIndex(dev)
	if err != nil {
		return err
	}
	k, err := dialKernel()
	if err != nil {
		return err
	}
	defer k.Close()
	return do(k, index)
}
