package blockdev

import (
	"net"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// The kernel may read no reply until it has sent a whole write.
func TestQueuedRepliesLetAWriteFinish(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("enlarging a socket's buffer needs root")
	}
	const size = 1 << 20
	c := serve(t, ServerOptions{}, newRig(t, GroupOptions{}, nil, size)).dial(t)
	got, err := negotiateQueue(c.nc, "d1", &deviceOption{})
	if err != nil {
		t.Fatal(err)
	}
	if !got.queued {
		t.Fatal("the socket cannot hold all replies")
	}
	for i := range uint64(32) {
		c.send(header(0, cmdRead, i, 0, 128<<10))
	}
	c.send(header(0, cmdWrite, 32, 0, size), make([]byte, size))
}

func TestOnlyRootGetsTheServersSocket(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("connecting as another user needs root")
	}
	sv := serve(t, ServerOptions{}, newRig(t, GroupOptions{}, nil, 1<<20))
	var nc net.Conn
	dialed := make(chan error)
	go func() {
		runtime.LockOSThread() // The thread changes its user, and ends with this goroutine.
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, 0, 65534, 0); errno != 0 {
			dialed <- errno
			return
		}
		err := unix.Setfsuid(0)
		if err == nil {
			nc, err = net.Dial("unix", sv.sock)
		}
		dialed <- err
	}()
	if err := <-dialed; err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if got, err := negotiateQueue(nc, "d1", &deviceOption{}); err != nil || got.queued {
		t.Errorf("a client that is not root negotiated %+v, %v; want the export without the server's socket", got, err)
	}
}
