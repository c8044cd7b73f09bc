package trunk

// smallWeight is what a lane that keeps up has under way at most.
const smallWeight = 512 << 10

// reserve waits until the gateway has room for all of a delta. So the gateway never stops
// reading, and a group that is stuck at its owner blocks no other.
func (l *Lane) reserve(weight int) error {
	return l.s.freed.await(l.ctx, &l.s.t.mu, func() bool {
		ok := l.admits(weight)
		if ok {
			l.hold(weight)
		}
		return ok
	})
}

// admits keeps the end of the window for lanes that need little, and the part before it for
// those that have nothing under way. Among large deltas size does not count: the largest
// would starve.
func (l *Lane) admits(weight int) bool {
	switch {
	case l.held+weight <= smallWeight:
		return l.s.held+weight <= window && l.host.held < window/2
	case l.held <= smallWeight:
		return l.s.held < window-2*maxWeight && l.host.held < window/4
	default:
		return l.s.held < window/3 && l.host.held < window/8
	}
}

func (l *Lane) hold(weight int) {
	l.held += weight
	l.host.held += weight
	l.s.held += weight
}

func (l *Lane) free(weight int) {
	l.hold(-min(weight, l.held))
	l.s.freed.raise()
}
