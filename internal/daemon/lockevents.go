package daemon

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// recordRefusal records that the leader has refused another node's catalog command.
func (n *node) recordRefusal(caller redoubt.NodeID, command string, err error) {
	n.events.Record(events.Event{Kind: events.KindLock, Person: pki.Identity{Role: pki.RoleTarget, Name: string(caller)}.String(),
		Action: command, Object: events.Site, Outcome: events.Denied, Codes: []string{events.CodeCommandRefused}, Text: err.Error(), Hint: redoubt.Hint(err)})
}

// recordLockViolation records that this node keeps data of a locked group against the catalog.
func (n *node) recordLockViolation(group redoubt.GroupID, err error) {
	e := events.Event{Kind: events.KindLock, Action: "FreeLockedData", Object: "group/" + string(group), Outcome: events.Denied,
		Codes: []string{events.CodeLockViolated}, Text: err.Error(), Hint: redoubt.Hint(err)}
	if group == "" {
		e.Action, e.Object, e.Outcome, e.Codes = "ReadLockRecord", "node/"+n.cfg.Name, events.Failed, []string{events.CodeLockRecordLost}
	}
	n.events.Record(e)
}
