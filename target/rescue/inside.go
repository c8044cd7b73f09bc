package rescue

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
)

// inside joins the nodes whose folders are there, within this program.
type inside struct {
	mu    sync.Mutex
	doors map[redoubt.NodeID]door
}

// open lets the others reach a node's server.
func (n *inside) open(id redoubt.NodeID, s *rpc.Server) {
	d := door{make(chan net.Conn), make(chan struct{}), &sync.Once{}}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.doors[id] = d
	go func() { _ = s.Serve(d) }() // ends with the server
}

// dial goes by the name in an address: a node may have come in the place of a lost one.
func (n *inside) dial(ctx context.Context, addr string) (net.Conn, error) {
	name, _ := netmux.Split(addr)
	n.mu.Lock()
	d, ok := n.doors[redoubt.NodeID(name)]
	n.mu.Unlock()
	if !ok {
		return nil, &redoubt.Error{Op: "reach node", Object: addr, Err: fmt.Errorf("the node's data directory is not one of the directories given to this rescue command: %w", redoubt.ErrUnavailable)}
	}
	mine, its, err := pair()
	if err != nil {
		return nil, err
	}
	select {
	case d.come <- its:
		return mine, nil
	case <-d.shut:
		err = &redoubt.Error{Op: "reach node", Object: addr, Err: redoubt.ErrClosed}
	case <-ctx.Done():
		err = ctx.Err()
	}
	return nil, errors.Join(err, mine.Close(), its.Close())
}

// pair returns the ends of a connection. Both sides greet at once, so it must hold
// something, which net.Pipe does not.
func pair() (a, b net.Conn, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	var ends [2]net.Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "inside")
		c, cerr := net.FileConn(f)
		ends[i], err = c, errors.Join(err, cerr, f.Close())
	}
	return ends[0], ends[1], err
}

// door is the net.Listener of a node.
type door struct {
	come chan net.Conn
	shut chan struct{}
	once *sync.Once
}

func (d door) Accept() (net.Conn, error) {
	select {
	case c := <-d.come:
		return fellow{c}, nil
	case <-d.shut:
		return nil, net.ErrClosed
	}
}

func (d door) Close() error {
	d.once.Do(func() { close(d.shut) })
	return nil
}

func (door) Addr() net.Addr { return &net.UnixAddr{Name: "inside", Net: "pipe"} }

// fellow is a connection of another of the nodes.
type fellow struct{ net.Conn }

func (fellow) Identity() pki.Identity { return pki.Identity{Role: pki.RoleTarget, Name: "rescue"} }
