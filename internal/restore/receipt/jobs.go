package receipt

import (
	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target"
)

// addJobs adds what only the group's jobs know: the clients that were not flushed, and whether the
// last failover replaced a node.
func addJobs(out *adminv1.LossReceipt, c *catalog.Catalog, id redoubt.GroupID) {
	var serving *catalog.Job // that gave production to a node; nil while the host has it
	committed := false
	for _, j := range c.Jobs(id) {
		switch {
		case j.Kind == catalog.JobCommit:
			committed = true
		case j.Kind == catalog.JobCancel:
			serving, committed = nil, false
		case !j.Promoted():
		case j.Kind == catalog.JobFailback:
			serving, committed = nil, false
			out.Unflushed = append(out.Unflushed, target.Unflushed(c, j)...)
		case j.Kind == catalog.JobChange && !committed: // The receipt is still about the host.
			serving = &j
		default:
			out.Unflushed, out.ReplacedNode = target.Unflushed(c, j), nil
			if serving != nil {
				out.ReplacedNode = new("")
			}
			if serving != nil && j.Epoch == serving.Epoch+1 { // Otherwise production has moved between nodes.
				out.ReplacedNode = new(string(serving.Node))
			}
			serving = &j
		}
	}
}
