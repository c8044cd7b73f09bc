package peers

import (
	"errors"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// condition is what a node answers to a ping.
type condition struct {
	Failed string  `json:"failed,omitempty"` // why its shard log takes nothing until it is opened again
	NoKey  bool    `json:"no_key,omitempty"` // the cause of Failed is a missing key
	Room   *Room   `json:"room,omitempty"`
	Faults *Faults `json:"faults,omitempty"`
}

// maxReason bounds what is kept of a reason, in bytes.
const maxReason = 1 << 10

// condition returns that of this node.
func (p *Peers) condition() condition {
	c := condition{Failed: p.Failed(p.o.Self), NoKey: p.LacksKey(p.o.Self), Room: p.o.Room()}
	if own := p.ownFaults.Load(); own != nil {
		c.Faults = new((*own)())
	}
	return c
}

func readCondition(b []byte) (c condition, err error) {
	_, err = Decode(b, &c)
	return c, err
}

// failure is that a node's shard log has failed.
type failure struct {
	why   string
	known time.Time // when it was last heard of
}

// Failed says why the node takes no shards although it may answer: its log has
// failed, or its disk hangs. "": neither, as far as this node knows.
func (p *Peers) Failed(n redoubt.NodeID) string {
	if p.o.Hung(n) {
		return "its disk does not respond"
	}
	if n == p.o.Self {
		if err := p.o.Failed(); err != nil {
			return reason(err.Error())
		}
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failed[n].why
}

// LacksKey reports whether the node has failed only because it lacks the site's keys.
func (p *Peers) LacksKey(n redoubt.NodeID) bool {
	if n == p.o.Self {
		return errors.Is(p.o.Failed(), secret.ErrNoKey)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.noKey[n]
}

// Fail notes that the node refused a shard because its log has failed.
func (p *Peers) Fail(n redoubt.NodeID, err error) {
	if n != p.o.Self {
		p.learn(n, err.Error(), p.o.Now())
	}
}

// learn notes what the node said at the time at, or later; why is "" if its log
// takes shards. It reports whether the node takes shards again.
func (p *Peers) learn(n redoubt.NodeID, why string, at time.Time) (mended bool) {
	why = reason(why)
	p.mu.Lock()
	old, was := p.failed[n]
	switch {
	case why != "":
		if at.Before(old.known) {
			at = old.known
		}
		p.failed[n] = failure{why, at}
	case was && !at.Before(old.known): // else it was asked before it failed
		delete(p.failed, n)
		mended = true
	}
	p.mu.Unlock()
	switch {
	case why != "" && !was:
		p.o.Logger.Error("a node cannot store shards because its shard log has failed; continuing without that node", "node", n, "reason", why)
	case mended:
		p.o.Logger.Info("node accepts shards again", "node", n)
	}
	return mended
}

// reason makes one short line of a text.
func reason(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > maxReason {
		text = strings.ToValidUTF8(text[:maxReason], "") + "..."
	}
	return text
}
