package attachment

import (
	"context"
	"errors"
	"net"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	retry     = time.Second
	handshake = 30 * time.Second
)

// Keep attaches the disk, or adopts the device that it is already, and gives the kernel new
// connections whenever the daemon has died. When ctx ends it detaches the disk. o.Warn is
// told why a reconnection fails, as it does for good after a failover.
func (d Disk) Keep(ctx context.Context, o blockdev.AttachOptions) error {
	if err := d.valid(); err != nil {
		return err
	}
	if device := d.Device(); device != "" {
		o.Device, o.Reconnect = device, true
	}
	var w Connection
	defer w.Close()
	var err error
	if o.Device, err = w.Attach(ctx, o); err != nil {
		return err
	}
	if err := d.name(ctx, o.Device); err != nil {
		return errors.Join(err, blockdev.Detach(o.Device), os.RemoveAll(d.rule()))
	}
	if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
		return err
	}
	o.Reconnect = true
	for failure := ""; uptime.Sleep(ctx, retry) == nil; {
		if failure == "" && !w.HungUp() {
			continue
		}
		if _, err := w.Attach(ctx, o); err == nil {
			failure = ""
		} else if err.Error() != failure {
			failure = err.Error()
			o.Warn(failure)
		}
	}
	return d.detach(context.WithoutCancel(ctx), false)
}

// Connection holds a copy of the socket that the kernel was given last, to see its end.
type Connection struct {
	Check  func(*net.UnixConn) error // if set, it may refuse a socket before anything is sent
	socket *os.File
}

// Close releases the copy. The device stays connected.
func (w *Connection) Close() { w.socket.Close() }

// Attach is blockdev.Attach for o.Socket.
func (w *Connection) Attach(ctx context.Context, o blockdev.AttachOptions) (device string, err error) {
	ctx, cancel := context.WithTimeout(ctx, handshake)
	defer cancel()
	o.Dial = func(ctx context.Context) (net.Conn, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, "unix", o.Socket)
		if err != nil {
			return nil, err
		}
		if w.Check != nil {
			if err := w.Check(c.(*net.UnixConn)); err != nil {
				return nil, errors.Join(err, c.Close())
			}
		}
		w.socket.Close()
		if w.socket, err = c.(*net.UnixConn).File(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		return c, nil
	}
	if device, err = blockdev.Attach(ctx, o); err != nil {
		w.socket.Close() // or the daemon would count a client
	}
	return device, err
}

// HungUp reports whether the connection of a successful Attach has ended.
func (w *Connection) HungUp() bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(w.socket.Fd()), Events: unix.POLLRDHUP}}, 0)
	return n > 0
}
