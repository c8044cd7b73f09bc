package receipt

import (
	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Branch is the last writes of an epoch, which a host or a node has saved.
type Branch struct {
	ID     string
	Epoch  redoubt.Epoch
	Writes uint64
}

// Moves says that the failover that began the epoch First was continued on other nodes, up to the epoch Last.
type Moves struct{ First, Last redoubt.Epoch }

// ended reports whether a host's receipt is about an epoch that a move ended, and not a failover.
func (m Moves) ended(r *adminv1.LossReceipt) bool {
	e := redoubt.Epoch(r.GetOldHead().GetEpoch())
	return m.First <= e && e < m.Last
}

// failoverEpoch returns the epoch that the group's last failover started.
func (s Site) failoverEpoch(g catalog.Group) redoubt.Epoch {
	e := g.Epoch
	if hostWrites(g) {
		e = g.Promoted.Epoch // The failback's point is the last write of that epoch.
	}
	if e == s.Moves.Last {
		return s.Moves.First
	}
	return e
}

// countBranches raises the lower bound of an incomplete receipt by the branches of the epochs that it
// covers. A node and the host that was its replica may have saved the same writes, and the receipt may
// have counted them already, so only the largest count of each epoch is used.
func countBranches(out *adminv1.LossReceipt, lineage redoubt.Lineage, failover redoubt.Epoch, branches []Branch) {
	counted := redoubt.Epoch(out.GetOldHead().GetEpoch())
	lost := map[redoubt.Epoch]uint64{}
	fork, ok := lineage.Find(failover)
	for oldest := min(counted, fork.Parent); ok && fork.Parent >= oldest; fork, ok = lineage.Find(fork.Parent) {
		lost[fork.Parent] = 0
	}
	lost[counted] = out.Records + out.GivenUp
	out.BranchWrites = map[string]uint64{}
	for _, b := range branches {
		if known, covered := lost[b.Epoch]; covered && b.Writes > 0 {
			out.BranchWrites[b.ID] = b.Writes
			lost[b.Epoch] = max(known, b.Writes)
			out.Records += lost[b.Epoch] - known
		}
	}
}

// addRelayed names the branch with the lost writes that survived on a relay. They raise the lower
// bound until the host has reported its own count.
func addRelayed(out *adminv1.LossReceipt, branches []Branch) {
	for _, b := range branches {
		if uint64(b.Epoch) != out.GetOldHead().GetEpoch() || b.Writes == 0 {
			continue
		}
		if out.BranchWrites == nil {
			out.BranchWrites = map[string]uint64{}
		}
		out.BranchWrites[b.ID] = b.Writes
		if !out.Complete && b.Writes > out.Records+out.GivenUp {
			out.Records = b.Writes - out.GivenUp
		}
	}
}
