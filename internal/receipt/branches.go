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

// failoverEpoch returns the epoch that the group's last failover started.
func failoverEpoch(g catalog.Group) redoubt.Epoch {
	if hostWrites(g) {
		return g.Promoted.Epoch // The failback's point is the last write of that epoch.
	}
	return g.Epoch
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
