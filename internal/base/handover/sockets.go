package handover

import (
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/redoubt-dr/redoubt"
)

// Sockets are the listening sockets of this process. It holds a descriptor of
// each, so that they go on collecting clients when their servers are closed.
// A nil *Sockets listens and keeps nothing. Methods may be called concurrently.
type Sockets struct {
	mu    sync.Mutex
	found []Listener // inherited and not asked for yet
	open  []kept
	// refusing ends the refusal at sockets that were found and are awaited, by descriptor.
	refusing map[int]func()
}

type kept struct {
	Listener
	l   net.Listener
	was string // its key when it was inherited; empty: it was made here
}

// NewSockets returns the sockets of a process that inherited some; it owns them.
func NewSockets(inherited []Listener) *Sockets { return &Sockets{found: inherited} }

// Listen returns the inherited socket for key, which is "unix:PATH" or
// "tcp:HOST:PORT", or what open makes.
func (s *Sockets) Listen(key string, open func() (net.Listener, error)) (net.Listener, error) {
	if s == nil {
		return open()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l, was, err := s.inherited(key)
	if err != nil {
		return nil, &redoubt.Error{Op: "take over the inherited socket", Object: key, Err: err}
	}
	if l == nil {
		if l, err = open(); err != nil {
			return nil, err
		}
	}
	sc, ok := l.(syscall.Conn)
	if !ok {
		return l, nil
	}
	fd, err := Dup(sc)
	if err != nil {
		l.Close()
		return nil, &redoubt.Error{Op: "preserve the listening socket", Object: key, Err: err}
	}
	s.open = append(s.open, kept{Listener{Key: key, FD: fd}, l, was})
	return l, nil
}

// inherited returns the socket for key among those found, and its own key, or nil. The
// caller holds s.mu.
func (s *Sockets) inherited(key string) (l net.Listener, was string, err error) {
	for i, f := range s.found {
		if f.FD < 0 || !f.serves(key) {
			continue
		}
		s.endRefusal(f)
		s.found = append(s.found[:i:i], s.found[i+1:]...)
		file := os.NewFile(uintptr(f.FD), key)
		defer file.Close() // FileListener makes another
		l, err := net.FileListener(file)
		if u, ok := l.(*net.UnixListener); ok {
			path := strings.TrimPrefix(key, "unix:")
			return &unixListener{UnixListener: u, path: path, remove: f.Key == key}, f.Key, nil
		}
		return l, f.Key, err
	}
	return nil, "", nil
}

// Return takes back and closes a listener that nobody will serve after all. A socket
// that was inherited stays: its clients are sent away until it is asked for again.
func (s *Sockets) Return(l net.Listener) {
	defer l.Close()
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.open, func(k kept) bool { return k.l == l })
	if i < 0 {
		return
	}
	k := s.open[i]
	s.open = slices.Delete(s.open, i, i+1)
	if f := (Listener{Key: k.was, FD: k.FD}); k.was != "" && s.refuse(f) == nil {
		s.found = append(s.found, f)
		k.leave()
		return
	}
	closeFD(&k.FD)
}

// Drop closes a listener and frees its address, unless the service manager has made
// the socket: that one is returned.
func (s *Sockets) Drop(l net.Listener) {
	if s != nil {
		s.mu.Lock()
		for i, k := range s.open {
			if k.l == l && k.was == k.Key {
				s.open[i].was = ""
			}
		}
		s.mu.Unlock()
	}
	s.Return(l)
}

// leave has the socket's file stay when its listener is closed.
func (k *kept) leave() {
	if u, ok := k.l.(interface{ SetUnlinkOnClose(bool) }); ok {
		u.SetUnlinkOnClose(false)
	}
}

// unixListener removes the socket where it lies: net does not for one that it
// did not bind. One that the service manager made is its own to remove.
type unixListener struct {
	*net.UnixListener
	path   string
	remove bool
}

// SetUnlinkOnClose says whether Close removes the socket.
func (l *unixListener) SetUnlinkOnClose(remove bool) { l.remove = l.remove && remove }

// Close stops listening.
func (l *unixListener) Close() error {
	err := l.UnixListener.Close()
	if err == nil && l.remove {
		_ = os.Remove(l.path) // it may be gone already
	}
	return err
}

// Addr returns the socket's path.
func (l *unixListener) Addr() net.Addr { return &net.UnixAddr{Net: "unix", Name: l.path} }

// CloseRest closes what was inherited and not asked for, but for the sockets of
// those keys that will be asked for later: their clients are sent away until then.
func (s *Sockets) CloseRest(log *slog.Logger, later ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var rest []Listener
	for i := range s.found {
		f := s.found[i]
		if unclaimed := f.FD >= 0 && !s.known(f); unclaimed && f.awaited(later) && s.refuse(f) == nil {
			rest = append(rest, f)
			continue
		}
		if s.found[i].FD >= 0 && !s.known(s.found[i]) {
			log.Warn("closing an inherited socket, because its address is not in the configuration", "address", s.found[i].Key)
		}
		s.endRefusal(s.found[i])
		closeFD(&s.found[i].FD)
	}
	s.found = rest
}

// known reports whether a socket that serves the same address is open. The
// service manager passes what it made in every life, and keeps it besides.
func (s *Sockets) known(f Listener) bool {
	return slices.ContainsFunc(s.open, func(k kept) bool { return f.serves(k.Key) })
}

// Keep lets the socket files stay when their listeners are closed from now on.
func (s *Sockets) Keep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range s.open {
		k.leave()
	}
}

// Hand gives the descriptors away, for a State.
func (s *Sockets) Hand() []Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []Listener
	for _, k := range s.open {
		out = append(out, k.Listener)
	}
	for _, f := range s.found { // awaited in vain
		s.endRefusal(f)
		out = append(out, f)
	}
	s.open, s.found = nil, nil
	return out
}

// Close lets go of the sockets; their listeners stay as they are.
func (s *Sockets) Close() {
	st := State{Listeners: s.Hand()}
	st.Close()
}
