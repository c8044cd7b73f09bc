package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/states"
)

// Site is what the health of everything at one node depends on, whatever the group.
type Site struct {
	Founding   string        // why this node has not founded its cluster yet; empty: it has, or does not found one
	NoMajority time.Duration // for how long the nodes of the secondary have had no leader; 0: they have one, or it is an election
	Silent     []string      // voters that do not answer, then
	Nodes      []*adminv1.ClusterNode
	Unlisted   error   // why this host may have groups that it does not list
	Leftovers  []error // groups that it no longer runs, with writes that their images may lack
	Documents  []error // one for each document of the catalog that this node cannot decode

	Others []*adminv1.HealthReason // reasons that the caller has found

	Now          time.Time
	Certificates []*adminv1.Certificate
	OpenKey      string // file of the node's private key, if everybody on its host may read it
}

// SiteHealth says how well a node can do its part for all groups, and why not better.
func SiteHealth(s Site) *adminv1.Health {
	h := &health{reasons: slices.Clone(s.Others)}
	h.listed(s)
	for _, err := range s.Leftovers {
		h.add(true, "unapplied-writes", redoubt.Hint(err), "%v", err)
	}
	for _, err := range s.Documents {
		h.add(true, "document-unreadable", redoubt.Hint(err), "%v", err)
	}
	h.founded(s)
	h.majority(s)
	h.away(s)
	h.size(s.Nodes)
	h.room(s.Nodes)
	h.certificates(s)
	return h.sum()
}

// listed: a host that has lost its list of groups must not look like one that has none.
func (h *health) listed(s Site) {
	if s.Unlisted != nil {
		h.add(true, "groups-unlisted", redoubt.Hint(s.Unlisted), "this host's list of groups may be incomplete: %v", s.Unlisted)
	}
}

// founded: a founder waits for all others, which may have what it has lost.
func (h *health) founded(s Site) {
	if s.Founding != "" {
		h.add(true, "not-founded", "start redoubtd on the other nodes in target.bootstrap; if the cluster existed before, check that data_dir is correct and mounted",
			"the cluster is not created until all nodes in target.bootstrap respond and none has an existing Raft log: %s", s.Founding)
	}
}

// majority: without one nothing is committed, and nothing can be failed over.
func (h *health) majority(s Site) {
	if s.NoMajority == 0 {
		return
	}
	text, hint := "", "check that the nodes can reach each other, and read their logs"
	if len(s.Silent) > 0 {
		who := strings.Join(s.Silent, ", ")
		text, hint = " (no response from "+who+")", "start redoubtd on "+who+", and check that the nodes can reach each other"
	}
	h.add(true, "no-majority", hint, "the secondary site has had no quorum for %s%s: writes are not replicated, and no failover is possible", s.NoMajority.Round(time.Second), text)
}

// awayAfter is for how long a node may be silent, as during a restart.
const awayAfter = 15 * time.Second

// NeededNodeHint says what to do about a silent node whose shards the others cannot rebuild.
const NeededNodeHint = "start redoubtd on that node. If only its disk is left, read it with redoubt rescue. If the disk is lost too, the recovery points that need these segments cannot be recovered: " +
	"for each group with degraded segments, run `redoubt resync GROUP` to get usable points again. The node can be removed once the old points are gone. " +
	"Unless the group has a lock or the site delays deletions, you can delete them at once with `redoubt group unprotect GROUP --delete-points`, and then protect the group again"

// away: while a node is silent, what it holds has one shard less.
func (h *health) away(s Site) {
	for _, n := range s.Nodes {
		member := n.GetState() == states.NodeActive || n.GetState() == states.NodeDraining
		if !member || n.GetAlive() || n.GetSelf() || s.NoMajority > 0 || n.LastContact != nil && s.Now.Sub(n.LastContact.AsTime()) < awayAfter {
			continue
		}
		text := "has not responded yet"
		if n.LastContact != nil {
			text = "has not responded since " + n.LastContact.AsTime().UTC().Format(time.RFC3339)
		}
		if n.GetNeededSegments() > 0 {
			h.add(true, "node-away", NeededNodeHint, "node %s %s and cannot be removed: %d segments cannot be read or rebuilt without it", n.GetId(), text, n.NeededSegments)
			continue
		}
		h.add(false, "node-away", "start redoubtd on that node, or replace it with redoubt node replace", "node %s %s, so the data that it stores is not fully redundant", n.GetId(), text)
	}
}

// room: a node whose disk is full takes no shards.
func (h *health) room(nodes []*adminv1.ClusterNode) {
	for _, n := range nodes {
		if n.GetRoom() == "" || n.GetState() == states.NodeRemoved {
			continue
		}
		full := n.GetRoom() != "low"
		what := "is nearly full"
		if full {
			what = "is full and cannot store more shards"
		}
		h.add(full, "no-room", "enlarge the node's file system, keep fewer recovery points (redoubt retention), or add a node (redoubt node add)",
			"the disk of node %s %s: %d MiB of %d MiB are free", n.GetId(), what, n.GetFreeBytes()>>20, n.GetSizeBytes()>>20)
	}
}

// sum sets the notices apart, orders the reasons with the worst first, and takes the level of the first.
func (h *health) sum() *adminv1.Health {
	slices.SortStableFunc(h.reasons, func(a, b *adminv1.HealthReason) int { return cmp.Compare(a.Level, b.Level) }) // Critical comes first
	out := &adminv1.Health{Level: HealthNormal}
	for _, r := range h.reasons {
		if r.Level == HealthNotice {
			out.Notices = append(out.Notices, r)
		} else {
			out.Reasons = append(out.Reasons, r)
		}
	}
	if len(out.Reasons) > 0 {
		out.Level = out.Reasons[0].Level
	}
	return out
}

// From how long before its end on a certificate is a reason to worry.
const (
	certificateWarning  = 30 * 24 * time.Hour
	certificateCritical = 7 * 24 * time.Hour
)

// certificates: connections end with them, all on one day if all were issued on one.
func (h *health) certificates(s Site) {
	for _, c := range s.Certificates {
		left := c.GetExpires().AsTime().Sub(s.Now)
		if left >= certificateWarning {
			continue
		}
		who, hint := c.GetHolder(), "run `redoubt renew` on the certificate's holder, or issue a new certificate and replace its files; no restart is needed (see docs/guides/certificates.md)"
		if c.GetKind() == "authority" {
			who, hint = "the CA "+who, "replace the CA, which is done node by node without an outage (see docs/guides/certificates.md)"
		}
		day := c.GetExpires().AsTime().Format(time.DateOnly)
		if left <= 0 {
			h.add(true, "certificate", hint, "the certificate of %s expired on %s: all connections that use it are refused", who, day)
			continue
		}
		h.add(left < certificateCritical, "certificate", hint, "the certificate of %s expires on %s, in %s; connections that use it will then fail", who, day, inDays(left))
	}
	if s.OpenKey != "" {
		h.add(false, "open-key", "run `chmod 600 "+s.OpenKey+"`; if the key may have been copied, revoke its certificate (see docs/guides/certificates.md)",
			"every local user can read this daemon's private key")
	}
}

func inDays(d time.Duration) string {
	if d < 48*time.Hour {
		return d.Round(time.Minute).String()
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}
