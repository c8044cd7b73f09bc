package peers

import "github.com/redoubt-dr/redoubt"

// Room is what a node's file system has left for shards.
type Room struct {
	Free  uint64 `json:"free"`  // bytes
	Size  uint64 `json:"size"`  // bytes of the file system
	Level string `json:"level"` // "": enough; "low"; "none": shards are refused, or will be soon

	Needed uint64 `json:"needed,omitempty"` // at the level "none", the free bytes that the node needs to continue

	Spare  uint64 `json:"spare,omitempty"`  // bytes that productions give back when space is short
	Memory uint64 `json:"memory,omitempty"` // bytes that the daemon may use; 0 if unknown
}

// Room returns what the node last said of its room; false if it has not said.
func (p *Peers) Room(n redoubt.NodeID) (Room, bool) {
	if n == p.o.Self {
		r := p.o.Room()
		if r == nil {
			return Room{}, false
		}
		return *r, true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	r, ok := p.room[n]
	return r, ok
}

// Full reports whether the node is known to have no room for shards.
func (p *Peers) Full(n redoubt.NodeID) bool {
	r, _ := p.Room(n)
	return r.Needed > 0
}

// learnRoom notes what a node has said of its room; nil: nothing.
func (p *Peers) learnRoom(n redoubt.NodeID, r *Room) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r == nil {
		delete(p.room, n)
		return
	}
	p.room[n] = *r
}
