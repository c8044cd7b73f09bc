package peers

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
)

// Fault is what is wrong with a group's production, as the node says that has it.
type Fault struct {
	Epoch redoubt.Epoch `json:"epoch"`
	Text  string        `json:"text"`
	Hint  string        `json:"hint,omitempty"`
	Lost  bool          `json:"lost,omitempty"` // the node will not serve it
	Full  bool          `json:"full,omitempty"` // its writes wait for free space

	// Waiting and Writers can be set while Text is empty.
	Waiting Waiting                 `json:"waiting,omitzero"`
	Writers blockdev.WriterConflict `json:"writers,omitzero"`
}

// Waiting describes the requests of clients that wait for unreachable data.
type Waiting struct {
	Requests int    `json:"requests"`
	Nodes    string `json:"nodes,omitempty"` // that do not respond or lack the keys, separated by commas
	Cause    string `json:"cause,omitempty"` // if no node is known
}

// Faults are those of one node.
type Faults map[redoubt.GroupID]Fault

// TellFaults has this node say in each answer to a ping what own returns.
func (p *Peers) TellFaults(own func() Faults) { p.ownFaults.Store(&own) }

// Faults returns what another node said at the last ping, which must not be changed;
// nothing if it did not answer.
func (p *Peers) Faults(n redoubt.NodeID) Faults {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.faults[n]
}

// AskFaults returns what another node says now.
func (p *Peers) AskFaults(ctx context.Context, n redoubt.NodeID) (Faults, error) {
	b, err := p.Read(ctx, n, methodPing, nil)
	if err != nil {
		return nil, err
	}
	c, err := readCondition(b)
	return c.faults(), err
}

func (p *Peers) learnFaults(n redoubt.NodeID, f Faults) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults[n] = f
}

func (c condition) faults() Faults {
	if c.Faults == nil {
		return nil
	}
	return *c.Faults
}
