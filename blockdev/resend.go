package blockdev

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/pojntfx/go-nbd/pkg/protocol"
	"golang.org/x/sys/unix"
)

// After a reconnect, the kernel sends a lost request again only when that request's timer expires. The
// period is fixed when the request starts, so it has to be short before the daemon dies. Attach sets it
// through queue/io_timeout, which unlike the NBD timeout never fails a request. On expiry, the kernel's
// nbd_xmit_timeout does one of two things:
//
//   - With one connection and no NBD timeout, it logs "Possible stuck request" and restarts the timer.
//     It sends the request again only if the connection has been replaced.
//   - Otherwise it ends the connection, although the server may still carry the request out. Such a
//     device must not get the short period, nor inherit it from an earlier attachment.
//
// In the first case it holds the request's lock while it waits for any send in progress, and no reply
// is read past that request's. A server that is blocked in sending replies would never take the rest of
// that send. So the period is short only if the socket can queue the replies to all requests.
const (
	// The periods are in milliseconds, and the kernel rounds each expiry up to a whole second.
	// An NBD timeout is in whole seconds, so it cannot be mistaken for shortTimer.
	shortTimer   = "2100"
	defaultTimer = "30000" // the kernel's own

	// replyQueue, which the kernel doubles, has room for the 128 requests of a device at over 4 MiB each.
	// It is only a limit, and takes no memory while the replies are read.
	replyQueue = 512 << 20
)

func timerPath(index int) string { return "/sys/block/nbd" + strconv.Itoa(index) + "/queue/io_timeout" }

// setTimer sets the request timer of a device that has just been given its connections.
func (o *AttachOptions) setTimer(index int, queued bool) {
	var warning string
	switch {
	case o.Timeout > 0: // It is the timer's period.
	case o.Connections > 1:
		warning = "with several connections, the kernel gives up a connection when a request has waited for 30 seconds; use one connection for a disk that has to outlast longer pauses"
		fallthrough
	case !queued:
		if err := restoreTimer(index); err != nil {
			warning = "cannot restore the kernel's request timer, so a slow request may end the connection: " + err.Error()
		}
	default:
		if err := os.WriteFile(timerPath(index), []byte(shortTimer), 0); err != nil {
			warning = "after a crash of redoubtd, requests may wait for 30 seconds longer than necessary: " + err.Error()
		}
	}
	if warning != "" && o.Warn != nil {
		o.Warn(devicePath(index) + ": " + warning)
	}
}

// restoreTimer undoes the short period, which the kernel keeps after a device is detached.
func restoreTimer(index int) error {
	now, err := os.ReadFile(timerPath(index))
	if err == nil && strings.TrimSpace(string(now)) == shortTimer {
		err = os.WriteFile(timerPath(index), []byte(defaultTimer), 0)
	}
	if errors.Is(err, os.ErrNotExist) { // The device has been removed.
		return nil
	}
	return err
}

// queueReplies makes room for the replies to all of the kernel's requests, and reports whether there
// is now enough. The client calls it between two options of the handshake.
func queueReplies(nc net.Conn) (queued bool, err error) {
	switch nc := nc.(type) {
	case *net.UnixConn:
		return enlargeServerBuffer(nc)
	case *net.TCPConn:
		err = control(nc, func(fd int) error {
			size, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
			queued = size >= replyQueue
			return err
		})
	}
	return queued, err
}

// enlargeReceiveBuffer is the Control function of a TCP dialer. Once the socket is connected, setting its
// buffer would keep its window small. A failure shows in queueReplies.
func enlargeReceiveBuffer(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, replyQueue) })
}

// enlargeServerBuffer asks for the server's end of the connection, because in a Unix socket only the
// sender's buffer holds data. Enlarging it needs CAP_NET_ADMIN, which the daemon of a node may lack.
func enlargeServerBuffer(nc *net.UnixConn) (enlarged bool, err error) {
	option := protocol.NegotiationOptionHeader{OptionMagic: protocol.NEGOTIATION_MAGIC_OPTION, ID: optSendSocket}
	if err := binary.Write(nc, binary.BigEndian, option); err != nil {
		return false, err
	}
	first, oob := make([]byte, 1), make([]byte, unix.CmsgSpace(4))
	n, oobLen, _, _, err := nc.ReadMsgUnix(first, oob)
	if err != nil {
		return false, err
	}
	// A server that refuses the option, or does not know it, sends no descriptor.
	messages, _ := unix.ParseSocketControlMessage(oob[:oobLen])
	for _, m := range messages {
		fds, _ := unix.ParseUnixRights(&m)
		for _, fd := range fds {
			enlarged = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, replyQueue) == nil
			unix.Close(fd)
		}
	}
	_, _, err = readOptionReply(io.MultiReader(bytes.NewReader(first[:n]), nc))
	return enlarged, err
}

// sendSocket sends a short reply, and with it the descriptor of the socket itself.
func sendSocket(nc *net.UnixConn, reply []byte) error {
	return control(nc, func(fd int) error {
		_, _, err := nc.WriteMsgUnix(reply, unix.UnixRights(fd), nil)
		return err
	})
}

// peerIsRoot reports whether the client may have the server's socket. With it, a client could make the
// daemon's threads block.
func peerIsRoot(nc *net.UnixConn) (root bool) {
	err := control(nc, func(fd int) error {
		peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
		root = err == nil && peer.Uid == 0
		return err
	})
	return err == nil && root
}

// control calls fn with the descriptor of a socket.
func control(sock syscall.Conn, fn func(fd int) error) error {
	raw, err := sock.SyscallConn()
	if err != nil {
		return err
	}
	var result error
	err = raw.Control(func(fd uintptr) { result = fn(int(fd)) })
	return cmp.Or(err, result)
}
