package netmux

import "container/list"

// Lobby holds connections whose handshake is not over, the longest waiting first. So
// unauthenticated connections take no place from those that are served; and when the lobby
// is full, the one that has taken longest leaves. The zero value is empty. Its owner's lock
// guards it and its places.
type Lobby[C any] struct {
	waiting list.List // of guest[C]
}

type guest[C any] struct {
	conn  C
	place *Place
}

// Place is that of a connection in a Lobby. The zero value is none.
type Place struct {
	lobby *list.List
	at    *list.Element
}

// Enter gives c the place p. If limit others wait already, the first of them loses its
// place, and is returned: the caller closes it.
func (l *Lobby[C]) Enter(c C, p *Place, limit int) (oldest C, full bool) {
	if full = l.waiting.Len() >= limit; full {
		g := l.waiting.Front().Value.(guest[C])
		g.place.Leave()
		oldest = g.conn
	}
	*p = Place{lobby: &l.waiting, at: l.waiting.PushBack(guest[C]{c, p})}
	return oldest, full
}

// Taken reports whether the connection is in the lobby still.
func (p *Place) Taken() bool { return p.at != nil }

// Leave gives the place back, if there is one.
func (p *Place) Leave() {
	if p.at != nil {
		p.lobby.Remove(p.at)
		*p = Place{}
	}
}
