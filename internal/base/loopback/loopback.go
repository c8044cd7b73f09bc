// Package loopback limits a loopback port to some of the computer's users. It also chooses
// addresses for demos and tests that stop a server and start it again on the same port.
//
// On 127.0.0.1, a port that the kernel assigned is not safe while the server is
// stopped: the kernel may give it to any other listener or outgoing connection.
package loopback

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"syscall"
)

// FirstPort lies below the range from which the kernel assigns ports.
const FirstPort = 21000

// NewHost returns one of 16 million loopback addresses, at random.
func NewHost() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
}

// NewAddr returns a HOST:PORT on a loopback address of its own.
func NewAddr() string { return net.JoinHostPort(NewHost(), strconv.Itoa(FirstPort)) }

// LocalhostPort returns a free port of 127.0.0.1, for clients that accept no other
// address. It starts at random, so that programs that run at once do not compete.
func LocalhostPort() (int, error) { return FreePort("127.0.0.1", FirstPort+rand.IntN(10000)) }

// FreePort returns the lowest port of host, from first, on which nothing listens.
func FreePort(host string, first int) (int, error) {
	for port := first; ; port++ {
		l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			return 0, err
		}
		return port, l.Close()
	}
}
