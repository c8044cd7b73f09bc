package export

import (
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
)

// ReverseStatus is a snapshot of a reverse replication.
type ReverseStatus struct {
	ship.SenderStatus
	Plan   Resync
	Acked  redoubt.LSN // everything up to it is at the old primary
	Copied uint64      // bytes of the Resync that are at the old primary, about
	InSync bool        // the old primary is whole, close behind, and proven equal
	// Mending is true while there is no proof, so more may be found to differ.
	Mending bool
	Proof   Proof

	resynced      bool // all of Plan is at the old primary
	proofRequired bool // by a failback
	mayFailBack   bool // the old primary is whole, close behind, and proven equal if that is required
}

// Production is a snapshot of a group's production on this node.
type Production struct {
	Instance *Instance
	Head     redoubt.Position
	HeadTime int64
	Stored   redoubt.LSN // everything up to it is in the group's history
	Sender   ship.SenderStatus
	Reverse  *ReverseStatus // nil unless reverse replication is on
}

// inSyncLag is how many records behind the old primary may be for a failback
// to be short.
const inSyncLag = 1000

// Production returns a snapshot of the group's production, if it is here.
func (reg *registry) Production(id redoubt.GroupID) (Production, bool) {
	p, err := reg.production(id)
	if err != nil {
		return Production{}, false
	}
	return Production{Instance: p.Instance, Head: p.journal.Head(), HeadTime: p.journal.HeadTime(), Stored: p.store.Acked(), Sender: p.storeStatus(), Reverse: p.reverseStatus()}, true
}

func (p *production) reverseStatus() *ReverseStatus {
	r := p.reverse.Load()
	if r == nil {
		return nil
	}
	proof, required := r.prover.status()
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &ReverseStatus{Acked: r.cursor.Acked(), Mending: proof.Proven.IsZero(), Proof: proof, proofRequired: required}
	if r.sender != nil {
		s.SenderStatus = r.sender.Status()
	}
	select {
	case <-r.begun:
	default:
		return s
	}
	whole := true
	if r.resync != nil {
		s.Plan, s.Copied = *r.resync, r.resync.Bytes
		if whole = r.resync.Baseline != 0 && s.Acked >= r.resync.Baseline; !whole {
			s.Copied = min(s.BytesRaw, r.resync.Bytes)
		}
	}
	if r.copying() {
		s.Copied = min(r.progress.Copied, r.resync.Bytes)
		if r.resync.Hashed {
			s.Proof.Step, s.Proof.Done, s.Proof.All = states.ProofDifferences, 0, 0
			for _, d := range p.CurrentDisks() {
				s.Proof.Done, s.Proof.All = s.Proof.Done+r.progress.Passed(d)/overlayBlock, s.Proof.All+d.Size/overlayBlock
			}
		}
	}
	s.resynced = whole
	caughtUp := whole && s.Acked+inSyncLag >= p.journal.Head().LSN
	awaitsProof := required && s.Mending
	s.InSync, s.mayFailBack = caughtUp && !s.Mending, caughtUp && s.Connected && !awaitsProof
	return s
}

// Instances returns what is open on this node, sorted by group and ID.
func (reg *registry) Instances() []*Instance {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	var out []*Instance
	for _, p := range reg.prod {
		out = append(out, p.Instance)
	}
	for _, in := range reg.tests {
		out = append(out, in)
	}
	slices.SortFunc(out, func(a, b *Instance) int {
		return strings.Compare(string(a.Group)+"/"+a.ID, string(b.Group)+"/"+b.ID)
	})
	return out
}
