package site

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"syscall"
)

// firstPort lies below the range from which the kernel assigns ports, so no
// connection takes the port of a node that is stopped.
const firstPort = 21000

// NewLoopback returns one of 16 million loopback addresses, at random. Sites that
// run at the same time each have their own, and so never compete for a port.
func NewLoopback() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
}

// NewAddr returns a HOST:PORT on the site's loopback address that nothing else uses.
func (s *Site) NewAddr() (string, error) {
	ports, err := s.newPorts(1)
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(s.Loopback, strconv.Itoa(ports[0])), nil
}

// newPorts returns n ports that the site has not handed out before.
func (s *Site) newPorts(n int) ([]int, error) {
	ports, err := freePorts(s.Loopback, *s.lastPort+1, n)
	if len(ports) > 0 {
		*s.lastPort = ports[len(ports)-1]
	}
	return ports, err
}

// freePorts returns n ports of host, counting up from first. It leaves out those
// on which another program listens.
func freePorts(host string, first, n int) ([]int, error) {
	var ports []int
	for port := first; len(ports) < n; port++ {
		l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if err := l.Close(); err != nil {
			return nil, err
		}
		ports = append(ports, port)
	}
	return ports, nil
}
