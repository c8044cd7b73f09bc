package simulator

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const (
	// takeoverLimit is the time within which a standby must serve the disks of a lost node.
	takeoverLimit = 10 * time.Second
	// clientHost is where the clients run that stay connected while their node is lost.
	clientHost = "client"
)

// continued returns the history that production at the secondary site has continued on another
// node, by a move or a takeover, or nil.
func (m *model) continued(g *adminv1.Group) *history {
	var last *history
	for _, h := range m.histories {
		sameFailover := g.GetProduction() != nil && g.GetPromotion().GetEpoch() <= h.epoch && !h.forgotten
		if sameFailover && h.epoch < g.Head.GetEpoch() && (last == nil || h.epoch >= last.epoch) {
			last = h
		}
	}
	return last
}

// expectedAfterMove is like expected, for a node that continues the history from.
func (s *site) expectedAfterMove(from *history, g *adminv1.Group) (want []content, doubt stamp, why string) {
	m := &s.model
	onlyMoved := !g.Production.GetTakenOver() && g.Head.GetEpoch() == from.epoch+1
	switch {
	case m.secondaryRestored || s.victim != nil && !onlyMoved: // The standby may have lost its files too.
		return m.seen, m.doubt, "production never had that; its last content was"
	case onlyMoved:
		return from.now, m.doubt, "before the move " + from.host + " served"
	}
	return from.sinceFlush, m.doubt, "before the takeover " + from.host + " had flushed"
}

// writtenTo returns the history that a request to h has just changed. A node that has learnt of a move
// in the meantime has forwarded the request.
func (s *site) writtenTo(h *host) *history {
	own := s.model.current(h.name)
	for {
		next := s.model.successor(own)
		if next == nil || s.refresh(h).GetEpoch() < next.epoch {
			return own
		}
		own = next
	}
}

// successor returns the history that continues h on another node, or nil.
func (m *model) successor(h *history) *history {
	return m.newest(func(o *history) bool { return o.continues == h })
}

// checkAcknowledged follows a write that was acknowledged in h. No other node may have continued h by then.
func (m *model) checkAcknowledged(h *history) {
	if next := m.successor(h); next != nil && !m.secondaryRestored {
		fail("two writers", "%s acknowledged a write in epoch %d, although %s serves epoch %d", h.host, h.epoch, next.host, next.epoch)
	}
}

// servingNode returns the node that serves production in the newest epoch, or nil.
func (s *site) servingNode() (node *host) {
	for _, h := range s.named("secondary") {
		if writable(s.refresh(h)) && (node == nil || h.group.Head.GetEpoch() > node.group.Head.GetEpoch()) {
			node = h
		}
	}
	return node
}

// connect returns a client of a disk on a node's socket that stays connected until hangUp, or nil.
func (s *site) connect(h *host, d *adminv1.Disk) (c *oracle.Client, hangUp func()) {
	port := s.net.Attach(clientHost)
	defer time.AfterFunc(writeTimeout, port.Close).Stop()
	conn, err := port.Dial(context.Background(), h.path("run", "export", filepath.Base(d.GetSocket())))
	if err == nil {
		c, err = oracle.Open(context.Background(), conn, strings.TrimSuffix(d.GetExport(), "@"))
	}
	if err != nil {
		return nil, port.Close
	}
	return c, port.Close
}

// loseServingNode takes the serving node away just after it has acknowledged a write, waits for its
// standby to take over, and brings the node back. The lost node must not answer its clients again.
//
// how is crash, cut or freeze. A node that is cut off still hears its clients. Goroutines cannot be
// stopped, so a frozen node is one that hears nothing, and gets the waiting requests when it returns.
//
// The step leaves "taken over" as the last output if that happened within takeoverLimit. Only a fixed
// list of steps can expect it, because other mishaps may have left no quorum.
func (s *site) loseServingNode(how string, place int) {
	s.lastOutput = ""
	s.detachConnected()
	old := s.servingNode()
	if old == nil || old.group.GetProduction().GetStandby() == "" {
		return
	}
	name, standby := old.group.Disks[0].GetName(), s.host(old.group.Production.Standby)
	reader, closeReader := s.connect(old, old.group.Disks[0])
	defer closeReader()
	writer, closeWriter := s.connect(old, old.group.Disks[0])
	defer closeWriter()
	if reader == nil || writer == nil || standby == nil || !s.write("write", name, place) {
		return
	}

	deadline := time.Now().Add(takeoverLimit)
	s.do([]string{"cut", old.name, "all"})
	switch how {
	case "crash":
		s.crash(old)
	case "freeze":
		s.net.Cut(old.name, clientHost)
	case "cut":
		s.write("write", name, place+1) // If this is acknowledged, the standby must have it.
	}
	defer s.start(old)
	defer s.net.Heal()
	for !s.checkServed(standby) {
		if time.Sleep(250 * time.Millisecond); time.Now().After(deadline) {
			return
		}
	}
	s.lastOutput = "taken over"

	results := make(chan error, 2)
	go func() { results <- writer.Write(zeroBlock, blockSize, true) }() // The model has only zeros there.
	go func() {
		_, err := reader.ReadAt(make([]byte, blockSize), 0)
		results <- err
	}()
	time.Sleep(100 * time.Millisecond)
	s.net.Heal()
	time.Sleep(writeTimeout)
	closeReader()
	closeWriter()
	if slices.Contains([]error{<-results, <-results}, nil) {
		fail("two writers", "%s answered a client from before the takeover by %s", old.name, standby.name)
	}
}
