package site

import "net"

// ServeConsole has a target on loopback serve the console from its next start, at n.Console.
// The console is on 127.0.0.1, where browsers and forwarded ports expect it.
func (s *Site) ServeConsole(n *Node) error {
	if n.Console == "" {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		n.Console = l.Addr().String()
		if err := l.Close(); err != nil {
			return err
		}
	}
	return s.config(n)
}
