package site

import (
	"net"
	"strconv"

	"github.com/redoubt-dr/redoubt/internal/base/loopback"
)

// NewLoopback returns a random loopback address. Sites that run at the same time each
// have their own, and so never compete for a port.
func NewLoopback() string { return loopback.NewHost() }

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

// freePorts returns n free ports of host, counting up from first.
func freePorts(host string, first, n int) ([]int, error) {
	var ports []int
	for range n {
		port, err := loopback.FreePort(host, first)
		if err != nil {
			return nil, err
		}
		ports, first = append(ports, port), port+1
	}
	return ports, nil
}
