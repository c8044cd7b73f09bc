package target

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// candidate is what decides about a sender that has said Hello. It is taken from the
// Hello and the catalog; see candidateOf.
type candidate struct {
	role      role
	epoch     epochOf
	probe     bool // it asks for a Welcome, not for a stream
	elsewhere bool // another node owns the group
	compare   bool // what it has does not follow what is stored: its disks are compared first
	held      bool // the group is paused or unprotected
}

// role is what a sender is to the group that it speaks for.
type role int

const (
	writer   role = iota // the host or node that may write the group
	outsider             // another one has taken over, or always had it
	nameless             // the group's source, which has lost its state and with it the group's UUID
)

// epochOf is how the sender's history ends, beside the group's present epoch.
type epochOf int

const (
	present   epochOf = iota // in that epoch
	later                    // in one that this site does not know
	continued                // in an earlier one, at the very write that the present epoch begins after
	diverged                 // in an earlier one, at another write: it lacks some, or has some that were lost
	forgotten                // in one of before the group was protected again
)

// verdict is what becomes of the sender. Only ships gives it a stream.
type verdict string

const (
	ships       verdict = "ships"
	answered    verdict = "answered"    // it is told how the group is, and nothing else
	redirected  verdict = "redirected"  // to the node that owns the group
	compared    verdict = "compared"    // its disks must be compared with what is stored first
	takesOver   verdict = "takes over"  // it must begin the present epoch, as its writer
	waits       verdict = "waits"       // until an operator resumes the group
	fenced      verdict = "fenced"      // it may not write, and did not ask to
	superseded  verdict = "superseded"  // fenced: another host or node writes the group
	outdated    verdict = "outdated"    // fenced: the group was protected again without it
	conflicting verdict = "conflicting" // fenced: its writes are not those that the present epoch follows
)

// admit decides whether a sender may ship, is fenced, is redirected, or must be
// compared: the first rule that fits.
func admit(c candidate) verdict {
	switch {
	case c.role == nameless && c.compare:
		return compared
	case c.role == nameless:
		return fenced
	case c.probe && (c.role != writer || c.epoch != present):
		return fenced
	case c.probe:
		return answered
	case c.elsewhere:
		return redirected
	case c.compare:
		return compared
	case c.role == outsider: // such as the old primary, when it returns after a failover
		return superseded
	case c.epoch == forgotten:
		return outdated
	case c.epoch == diverged:
		return conflicting
	case c.epoch == continued:
		return takesOver
	case c.held:
		return waits
	}
	return ships // open refuses a later epoch
}

// candidateOf sums up the sender of h, whose certificate says peer, beside the group and
// the Welcome that is made for it. self is this node.
func candidateOf(g *catalog.Group, w *ship.Welcome, h *ship.Hello, peer string, self redoubt.NodeID) candidate {
	c := candidate{role: writer, epoch: present, probe: h.Probe, elsewhere: g.Owner != self, held: w.Hold != nil}
	switch {
	case h.UUID != g.UUID:
		c.role = nameless
	case peer != g.Writer:
		c.role = outsider
	}
	fork, _ := g.Lineage.Find(g.Epoch)
	switch {
	case h.Epoch > g.Epoch:
		c.epoch = later
	case h.Epoch == g.Epoch:
	case h.Epoch < w.Anew:
		c.epoch = forgotten
	case fork.Parent == h.Epoch && fork.At == h.Head:
		c.epoch = continued
	default:
		c.epoch = diverged
	}
	// A source that is in the epoch of the comparison already ships what it finds.
	outsideEpoch := h.Epoch < g.Epoch || c.role == nameless
	c.compare = w.Lost != "" || !w.Compare.IsZero() && outsideEpoch
	return c
}

// tell puts the verdict into the Welcome. An address to go to is the caller's to add.
func (v verdict) tell(w *ship.Welcome, g *catalog.Group, h *ship.Hello) {
	switch v {
	case fenced:
		w.Fenced = true
	case superseded:
		w.Fenced, w.Reason = true, fmt.Sprintf("%s has been the group's writer since epoch %d", g.Writer, g.Epoch)
	case outdated:
		w.Fenced, w.Reason = true, fmt.Sprintf("the group was protected again in epoch %d", w.Anew)
	case conflicting:
		f, _ := g.Lineage.Find(g.Epoch)
		w.Fenced, w.Reason = true, fmt.Sprintf("epoch %d began after the write at position %d:%d (EPOCH:LSN), but the host's journal ends at position %d:%d", g.Epoch, f.Parent, f.At, h.Epoch, h.Head)
	case takesOver:
		w.Reason = fmt.Sprintf("the host must switch to epoch %d, in which it is the only computer that may write", g.Epoch)
	case waits:
		w.Reason = "the group is " + w.Hold.State
	}
}
