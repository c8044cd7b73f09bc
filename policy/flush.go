package policy

import "strconv"

// KeyFlush says where a write to the production disks at the secondary site is stored when a flush returns.
const KeyFlush = "production.flush"

// The values of KeyFlush.
const (
	FlushSite = "site" // on enough nodes to survive the loss of the serving node
	FlushNode = "node" // on the serving node
)

func (r *reader) flush() {
	value := r.Production.Flush
	if value == nil {
		return
	}
	if *value != FlushSite && *value != FlushNode {
		r.Add(KeyFlush, strconv.Quote(*value)+" is not valid", "one of site, node")
	}
	r.policy.Values[KeyFlush] = *value
}
