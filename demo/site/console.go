package site

import (
	"fmt"
	"slices"
)

// ServeConsole has a target on loopback serve the console from its next start, at n.Console.
func (s *Site) ServeConsole(n *Node) error {
	for n.Console == "" {
		ports, err := freePorts(1)
		if err != nil {
			return err
		}
		if !slices.Contains(s.Ports, ports[0]) { // those are free, too, until the nodes run
			n.Console = fmt.Sprintf("%s:%d", loopback, ports[0])
		}
	}
	return s.config(n)
}
