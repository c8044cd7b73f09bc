package handover

import (
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// awaited reports whether a socket that nobody asked for yet is one of those keys.
func (l Listener) awaited(keys []string) bool { return slices.ContainsFunc(keys, l.serves) }

// refuse ends the connections that come to a socket until it is asked for: nobody
// shall wait in its queue for what may take days. The caller holds s.mu.
func (s *Sockets) refuse(f Listener) error {
	if s.refusing[f.FD] != nil {
		return nil
	}
	fd, err := unix.FcntlInt(uintptr(f.FD), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return err
	}
	file := os.NewFile(uintptr(fd), f.Key)
	defer file.Close() // FileListener makes another
	l, err := net.FileListener(file)
	if err != nil {
		return err
	}
	if s.refusing == nil {
		s.refusing = map[int]func(){}
	}
	over := make(chan struct{})
	s.refusing[f.FD] = func() {
		l.Close()
		<-over // or it could take one more
	}
	go func() {
		defer close(over)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			c.Close()
		}
	}()
	return nil
}

// endRefusal leaves the socket to whoever asked for it. The caller holds s.mu.
func (s *Sockets) endRefusal(f Listener) {
	if end := s.refusing[f.FD]; end != nil {
		end()
		delete(s.refusing, f.FD)
	}
}
