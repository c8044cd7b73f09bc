package agent

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/restore/attachment"
)

const (
	// Shares have their own range of NBD devices, so udev knows them by name before they exist, and
	// they never take a device that an administrator's script expects to be free.
	firstDevice, devices = 20000, 10000
	devicePattern        = "nbd2[0-9][0-9][0-9][0-9]"

	handshakeTimeout = 15 * time.Second
	deadTimeout      = 5 * time.Minute
	// stallTimeout is just below the 45 seconds after which Linux logs in again. Windows waits for 60.
	stallTimeout = 40 * time.Second
	// sendBuffer has room for all of a device's requests. If a send blocked, so would disconnecting the
	// device, and with it every user of generic netlink on this computer.
	sendBuffer = 512 << 20
)

var errMustAttach = errors.New("the device cannot be connected to this export")

// device is the NBD device of a share.
type device struct {
	path       string
	connection attachment.Connection
	// connections is 0 if the latest attempt failed. An adopted device usually still has its connection,
	// and then the agent's new one only shows when the daemon goes away.
	connections int
	adopted     bool // no attempt has been made, so the connection may well work

	completed string        // the kernel's counts of finished requests
	progress  time.Duration // the uptime at which the device was last idle or finished a request
}

func attribute(path, name string) string {
	return sysfs.Device("/sys/block/" + filepath.Base(path)).Attribute(name)
}

func attached(path string) bool { return path != "" && attribute(path, "pid") != "" }

// freeDevice starts its search at a number that depends on the serial number. A target that targetcli has
// saved and restores later is then unlikely to find another disk under its device's name.
func freeDevice(serial string) (string, error) {
	start := int(crc32.ChecksumIEEE([]byte(serial)) % devices)
	for i := range devices {
		name := "nbd" + strconv.Itoa(firstDevice+(start+i)%devices)
		if _, err := os.Stat("/sys/block/" + name); errors.Is(err, fs.ErrNotExist) {
			return "/dev/" + name, nil
		}
	}
	return "", errors.New("no NBD device is free")
}

func (d *device) attach(path string, o order, log *slog.Logger) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := attachment.RequireNBD(ctx); err != nil {
		return err
	}
	if err := hideDevices(ctx); err != nil {
		return err
	}
	err := connect(&d.connection, o, handshakeTimeout, blockdev.AttachOptions{Device: path, Temporary: true, DeadTimeout: deadTimeout, Warn: func(text string) { log.Warn(text) }})
	if err == nil {
		d.path, d.connections = path, 1
	}
	return err
}

var hidden struct {
	sync.Mutex
	done bool
}

// hideDevices keeps udev from probing the shares' devices. It installs the rule only once.
func hideDevices(ctx context.Context) (err error) {
	hidden.Lock()
	defer hidden.Unlock()
	if !hidden.done {
		err = attachment.Hide(ctx, "redoubt-share", devicePattern)
		hidden.done = err == nil
	}
	return err
}

func connect(c *attachment.Connection, o order, timeout time.Duration, options blockdev.AttachOptions) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	options.Socket, options.Export, options.Share = o.share.Socket, o.share.Export, true
	if o.share.WriteThrough {
		options.Export += blockdev.WriteThrough
	}
	c.Check = func(conn *net.UnixConn) error { return prepareSocket(conn, o.uid) }
	_, err := c.Attach(ctx, options)
	return err
}

// prepareSocket refuses the socket of another user, which would let the caller read and write that user's disks.
func prepareSocket(conn *net.UnixConn, caller uint32) error {
	server, err := peerUser(conn)
	if err != nil {
		return err
	}
	if caller != 0 && server != caller {
		return fmt.Errorf("the socket is served by user %d, but the daemon runs as user %d: %w", server, caller, redoubt.ErrDenied)
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, sendBuffer) })
	return errors.Join(controlErr, err)
}

// lost reports whether the device is known to have no connection.
func (d *device) lost() bool { return !d.adopted && (d.connections == 0 || d.connection.HungUp()) }

// keep replaces a lost connection, and enlarges the device if the disk has grown.
func (d *device) keep(o order) (err error) {
	if !attached(d.path) { // An earlier agent was killed before it had attached the device.
		return errMustAttach
	}
	options := blockdev.AttachOptions{Device: d.path, Reconnect: true}
	timeout := handshakeTimeout
	if left := d.progress + stallTimeout - uptime.Now(); d.progress > 0 && left > 0 {
		timeout = min(timeout, left) // A daemon that does not answer must not delay the logout.
	}
	sectors, _ := strconv.ParseUint(attribute(d.path, "size"), 10, 64)
	if d.adopted || d.lost() {
		err = connect(&d.connection, o, timeout, options)
		switch {
		case err != nil:
			d.connections = 0
		case d.adopted:
			d.connections = 2
		default:
			d.connections = 1
		}
		d.adopted = false
	} else if sectors < o.share.Size/redoubt.SectorSize {
		var spare attachment.Connection // The kernel keeps the connection that it has.
		defer spare.Close()
		err = connect(&spare, o, timeout, options)
	}
	// The kernel answers EINVAL for a device that another program has detached.
	if errors.Is(err, redoubt.ErrState) || errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("%w: %w", errMustAttach, err)
	}
	return err
}

// stalled reports whether requests have been waiting for stallTimeout. The kernel does not count those
// that wait for a connection, so a device without one is assumed to have some. counts is its file "stat".
func (d *device) stalled(counts string, now time.Duration) bool {
	const reads, writes, inFlight, discards, flushes = 0, 4, 8, 11, 15 // see Documentation/block/stat.rst in Linux
	stat := make([]string, flushes+1)
	copy(stat, strings.Fields(counts))
	completed := strings.Join([]string{stat[reads], stat[writes], stat[discards], stat[flushes]}, " ")
	// Without a connection, requests finish only by failing.
	connected := d.connections > 0 || d.adopted
	if d.progress == 0 || connected && (completed != d.completed || stat[inFlight] == "0") {
		d.progress = now
	}
	d.completed = completed
	return now-d.progress >= stallTimeout
}
