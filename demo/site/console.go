package site

import (
	"strconv"

	"github.com/redoubt-dr/redoubt/internal/base/loopback"
)

// ServeConsole has a target on loopback serve the console from its next start, at n.Console.
// The console is on 127.0.0.1, where browsers and forwarded ports expect it.
func (s *Site) ServeConsole(n *Node) error {
	if n.Console == "" {
		port, err := loopback.LocalhostPort()
		if err != nil {
			return err
		}
		n.Console = "127.0.0.1:" + strconv.Itoa(port)
	}
	return s.config(n)
}
