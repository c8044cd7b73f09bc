package target

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/peers"
)

const methodContact = "target.contact" // contacts of the groups that the caller owns

// Contact is what is known of a group's writer.
type Contact struct {
	UUID     string        `json:"uuid,omitempty"` // of the group
	Epoch    redoubt.Epoch `json:"epoch"`
	Head     redoubt.LSN   `json:"head"`           // last LSN in its journal
	HeadTime int64         `json:"head_time"`      // time of that write, Unix nanoseconds
	Lag      int64         `json:"lag"`            // age of its oldest delta that waits for its commit, nanoseconds
	Skew     int64         `json:"skew,omitempty"` // by which its clock is ahead of the owner's, nanoseconds
	Last     int64         `json:"last"`           // when the writer was last heard of, by the owner's clock
	// Arrived is when bytes last arrived from it, by the same clock. Unlike Last, it does not confirm Head.
	Arrived int64 `json:"arrived,omitempty"`

	Delays ship.Delays `json:"delays,omitzero"`
	// Life identifies the run of the writer's daemon, if known. After a restore or a power cut, a new run can have an earlier Head.
	Life string `json:"life,omitempty"`

	heard time.Time // when this node learned it
	moved time.Time // when it learned of this Head
}

// contactFresh is how long the lag, the delays and the clock skew of a Contact are trusted.
const contactFresh = 3 * time.Second

func (c Contact) fresh() bool { return time.Since(c.heard) < contactFresh }

// contactTable knows the writers of all groups. Each owner learns about them from its streams and
// sends that to the other nodes, so that it is still known how far a writer was if the owner dies.
type contactTable struct {
	*localNode
	streams     *streamTable
	peers       *peers.Peers
	callTimeout time.Duration

	mu       sync.Mutex
	contacts map[redoubt.GroupID]Contact
}

func (t *contactTable) get(id redoubt.GroupID) Contact {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.contacts[id]
}

// Head returns how far the group's writer was last known to be, and when it last reported. Nodes
// that do not own the group know this within about a second. The results are zero if it never reported.
func (t *contactTable) Head(id redoubt.GroupID) (head redoubt.LSN, headTime, lastContact time.Time) {
	c := t.get(id)
	if c.Last == 0 {
		return 0, time.Time{}, time.Time{}
	}
	return c.Head, time.Unix(0, c.HeadTime), time.Unix(0, c.Last)
}

// LastHeard returns when anything last arrived from the group's writer, even a part of a message.
// It is zero if the writer never reported.
func (t *contactTable) LastHeard(id redoubt.GroupID) time.Time {
	c := t.get(id)
	if c.Last == 0 {
		return time.Time{}
	}
	return time.Unix(0, max(c.Last, c.Arrived))
}

// BytesArrived notes that the stream's writer lives.
func (st *stream) BytesArrived() {
	if !st.seed && !st.unattended {
		st.in.contacts.noteArrival(st.group, st.in.now())
	}
}

func (t *contactTable) noteArrival(id redoubt.GroupID, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c, ok := t.contacts[id]; ok {
		c.Arrived = now.UnixNano()
		t.contacts[id] = c
	}
}

// Idle returns a lower bound on how long the group's writer had not written when it last reported.
// It uses only this node's clock.
func (t *contactTable) Idle(id redoubt.GroupID) time.Duration {
	c := t.get(id)
	return c.heard.Sub(c.moved)
}

// Delays returns the writer's last report of why it ships less than it could.
func (t *contactTable) Delays(id redoubt.GroupID) ship.Delays {
	c := t.get(id)
	if time.Since(c.heard) > contactFresh {
		c.Delays.Limit = "" // the lack of contact is the limit now
		c.Delays.Scan = ship.Scan{}
	}
	return c.Delays
}

// recordContact records how far the stream's writer is. headTime is corrected like the times of its writes.
func (st *stream) recordContact(head redoubt.LSN, headTime int64) {
	st.mu.Lock()
	skew, ahead, delays := st.skew, st.ahead, st.delays
	st.mu.Unlock()
	now := st.in.now().UnixNano()
	if headTime != 0 { // else the writer does not know it
		headTime = min(headTime-int64(ahead), now)
	}
	st.in.contacts.learn(st.group, Contact{UUID: st.series.UUID, Epoch: st.series.Epoch, Head: head, HeadTime: headTime, Skew: int64(skew), Last: now, Delays: delays, Life: st.life})
}

// learn merges a report into the table.
func (t *contactTable) learn(id redoubt.GroupID, c Contact) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.contacts[id]
	if c.UUID != old.UUID {
		old = Contact{} // of another group of that name
	}
	// An older report may arrive late, but not by long. After that, it means that a clock was set back.
	older := c.Epoch < old.Epoch || c.Epoch == old.Epoch && c.Last < old.Last
	if older && old.fresh() {
		return
	}
	c.Life = cmp.Or(c.Life, old.Life)
	// A delta may be reported after a heartbeat that was sent later.
	if c.Epoch == old.Epoch && c.Life == old.Life && c.Head < old.Head {
		c.Head, c.HeadTime = old.Head, old.HeadTime
	}
	c.heard, c.moved = time.Now(), old.moved
	if c.moved.IsZero() || c.Epoch != old.Epoch || c.Head != old.Head {
		c.moved = c.heard
	}
	t.contacts[id] = c
}

// sendContacts sends the contacts of this node's streams to the other nodes.
func (t *contactTable) sendContacts(ctx context.Context) {
	mine := map[redoubt.GroupID]Contact{}
	for id, st := range t.streams.all() {
		if !st.unattended { // else there is no contact with its writer
			c := t.get(id)
			c.Lag = int64(st.commitLag())
			mine[id] = c
		}
	}
	if len(mine) == 0 {
		return
	}
	body := peers.Encode(mine)
	for _, n := range t.catalog.Nodes() {
		if n.ID == t.self || !t.peers.Answers(n.ID) {
			continue
		}
		call, cancel := context.WithTimeout(ctx, t.callTimeout)
		_, err := t.peers.Call(call, n.ID, methodContact, body)
		cancel()
		if err != nil && ctx.Err() == nil {
			t.logger.Debug("cannot send the status of the connected hosts to another node", "node", n.ID, "err", err)
		}
	}
}

// receiveContacts serves methodContact.
func (t *contactTable) receiveContacts(_ context.Context, body []byte) ([]byte, error) {
	var m map[redoubt.GroupID]Contact
	if _, err := peers.Decode(body, &m); err != nil {
		return nil, err
	}
	for id, c := range m {
		if _, ok := t.catalog.Group(id); ok {
			t.learn(id, c)
		}
	}
	return nil, nil
}

// ingestLag returns the largest Waits of all groups.
func (t *contactTable) ingestLag() (lag time.Duration) {
	streams := t.streams.all()
	for _, st := range streams {
		lag = max(lag, st.commitLag())
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, c := range t.contacts {
		if streams[id] == nil && c.fresh() {
			lag = max(lag, time.Duration(c.Lag))
		}
	}
	return lag
}

// Waits returns the age of the group's oldest uncommitted delta. If another node owns the group,
// that is what the owner last reported.
func (t *contactTable) Waits(id redoubt.GroupID) time.Duration {
	if st := t.streams.get(id); st != nil {
		return st.commitLag()
	}
	if c := t.get(id); c.fresh() {
		return time.Duration(c.Lag)
	}
	return 0
}

// commitLag returns the age of the stream's oldest uncommitted delta.
func (st *stream) commitLag() time.Duration {
	st.mu.Lock()
	defer st.mu.Unlock()
	if len(st.pending) == 0 || st.err != nil {
		return 0
	}
	return time.Since(st.pending[0].begun)
}
