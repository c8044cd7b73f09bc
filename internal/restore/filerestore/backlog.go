package filerestore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/timeline"
)

// backlogWait is how long a restore waits for the host's writes. It covers the usual interval of snapshots.
const backlogWait = 15 * time.Second

// AwaitBacklog waits briefly until the secondary site has what the group's host has written so far.
// If it does not, the result is a warning that says how old the newest recovery point is. There is
// no wait if the point at, which may be empty, cannot depend on those writes. A bookmark may be among
// them, so it gets the wait. The node refuses a name whose newest bookmark is still missing.
func AwaitBacklog(ctx context.Context, c *admin.Client, group, at string) (warnings []string) {
	spec, err := timeline.ParsePoint(at)
	if err != nil || spec != (timeline.PointSpec{Time: spec.Time, Crash: spec.Crash, Bookmark: spec.Bookmark}) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, backlogWait)
	defer cancel()
	var b *backlog
	for range uptime.NowAndEvery(ctx, 50*time.Millisecond) {
		st, err := c.GetStatus(ctx, &adminv1.GetStatusRequest{Group: group})
		i := slices.IndexFunc(st.GetGroups(), func(g *adminv1.Group) bool { return g.Id == group })
		if err != nil || i < 0 {
			break // The request that follows reports the cause.
		}
		if b == nil {
			b = newBacklog(st.Groups[i], st.GetNode().GetNow().AsTime(), spec.Time)
		}
		if b.group, b.now = st.Groups[i], st.GetNode().GetNow().AsTime(); b.stored() {
			return nil
		}
		if b.obstacle() != "" || spec.Bookmark != "" && b.group.GetCommitted().GetLsn() >= b.head {
			break
		}
	}
	if spec.Bookmark != "" {
		return nil
	}
	return b.warnings()
}

// backlog is the writes that a host had made when a restore began.
type backlog struct {
	head  uint64
	until time.Time      // of the newest write that matters
	group *adminv1.Group // its status at the time now
	now   time.Time
}

func newBacklog(g *adminv1.Group, now, wanted time.Time) *backlog {
	if !wanted.IsZero() && wanted.Before(now) {
		now = wanted
	}
	return &backlog{head: g.GetHead().GetLsn(), until: now}
}

// newest returns the time up to which the secondary site has the writes, or the zero time if that is not known.
func (b *backlog) newest() time.Time {
	if t := b.group.GetCapture().GetNewestStored(); t != nil {
		return t.AsTime()
	}
	if t := b.group.GetCommittedTime(); t != nil {
		return t.AsTime()
	}
	if lag := b.group.GetLagSeconds(); lag > 0 { // A host reports only this.
		return b.now.Add(-time.Duration(lag * float64(time.Second)))
	}
	return time.Time{}
}

func (b *backlog) stored() bool {
	g := b.group
	switch {
	case !states.Writer(g.GetWriter()).IsHost(), b.newest().After(b.until):
		return true
	case g.GetCapture() != nil: // The host learns of writes only from the next snapshot.
		idle := g.GetMachine().GetState() == states.VMOff || g.LagSeconds != nil && g.GetLagSeconds() == 0
		return idle && g.GetCommitted().GetLsn() >= b.head
	}
	// A node knows the host's last write only while they are in contact.
	knowsHead := g.GetRole() == states.RoleSource || b.obstacle() == ""
	return knowsHead && g.GetCommitted().GetLsn() >= b.head && g.GetGap() == nil
}

// obstacle says why waiting is useless, or returns "".
func (b *backlog) obstacle() string {
	switch g := b.group; {
	case g.GetState() == states.Paused:
		return "replication is paused"
	case g.GetState() == states.Unprotected, g.GetState() == states.ResyncRequired:
		return "replication has stopped"
	case !g.GetLink().GetConnected():
		return "the host and the secondary site are not connected"
	}
	return ""
}

func (b *backlog) warnings() []string {
	if b == nil {
		return nil
	}
	why, age := b.obstacle(), ""
	if why == "" {
		why = "replication is behind"
	}
	if t := b.newest(); !t.IsZero() {
		age = fmt.Sprintf("; the secondary site has the writes up to %s (%s ago)", t.UTC().Format(time.RFC3339), max(0, b.now.Sub(t)).Round(time.Second))
	}
	return []string{why + ", so the result may lack the latest changes" + age}
}
