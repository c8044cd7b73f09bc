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
	h.room(s.Nodes)
	h.certificates(s)
	return h.sum()
}

// listed: a host that has lost its list of groups must not look like one that has none.
func (h *health) listed(s Site) {
	if s.Unlisted != nil {
		h.add(true, "groups-unlisted", redoubt.Hint(s.Unlisted), "groups of this host may be missing: %v", s.Unlisted)
	}
}

// founded: a founder waits for all others, which may have what it has lost.
func (h *health) founded(s Site) {
	if s.Founding != "" {
		h.add(true, "not-founded", "start redoubtd on the other founders; if there was a cluster before: is data_dir the right one, and mounted?",
			"the cluster is founded when all of target.bootstrap answer and none has a log: %s", s.Founding)
	}
}

// majority: without one nothing is committed, and nothing can be failed over.
func (h *health) majority(s Site) {
	if s.NoMajority == 0 {
		return
	}
	text, hint := "", "check that the nodes reach each other, and their logs"
	if len(s.Silent) > 0 {
		who := strings.Join(s.Silent, ", ")
		text, hint = " ("+who+" silent)", "start redoubtd on "+who+", and check that the nodes reach each other"
	}
	h.add(true, "no-majority", hint, "the master targets have had no leader for %s%s: no write is replicated, and no failover is possible", s.NoMajority.Round(time.Second), text)
}

// awayAfter is for how long a node may be silent, as during a restart.
const awayAfter = 15 * time.Second

// NeededNodeHint says what to do about a silent node whose shards the others cannot rebuild.
const NeededNodeHint = "start redoubtd there. If the node is lost, so are the recovery points that need these segments: " +
	"for each group with degraded segments, run redoubt group unprotect GROUP --delete-points and protect it again"

// away: while a node is silent, what it holds has one shard less.
func (h *health) away(s Site) {
	for _, n := range s.Nodes {
		member := n.GetState() == states.NodeActive || n.GetState() == states.NodeDraining
		if !member || n.GetAlive() || n.GetSelf() || s.NoMajority > 0 || n.LastContact != nil && s.Now.Sub(n.LastContact.AsTime()) < awayAfter {
			continue
		}
		text := "has not answered yet"
		if n.LastContact != nil {
			text = "has not answered since " + n.LastContact.AsTime().UTC().Format(time.RFC3339)
		}
		if n.GetNeededSegments() > 0 {
			h.add(true, "node-away", NeededNodeHint, "master target %s %s and cannot leave: %d segments cannot be read or rebuilt without it", n.GetId(), text, n.NeededSegments)
			continue
		}
		h.add(false, "node-away", "start redoubtd there, or replace it: redoubt node replace", "master target %s %s: what it stores is not fully redundant", n.GetId(), text)
	}
}

// room: a node whose disk is full takes no shards.
func (h *health) room(nodes []*adminv1.ClusterNode) {
	for _, n := range nodes {
		if n.GetRoom() == "" || n.GetState() == states.NodeRemoved {
			continue
		}
		full := n.GetRoom() != "low"
		what := "its disk is nearly full"
		if full {
			what = "its disk is full, no more shards fit"
		}
		h.add(full, "no-room", "give its file system more room, keep fewer points (redoubt retention), or add a master target: redoubt node add",
			"master target %s: %s: %d MiB of %d are free", n.GetId(), what, n.GetFreeBytes()>>20, n.GetSizeBytes()>>20)
	}
}

// sum orders the reasons, the worst first, and takes the level of the first.
func (h *health) sum() *adminv1.Health {
	slices.SortStableFunc(h.reasons, func(a, b *adminv1.HealthReason) int { return cmp.Compare(a.Level, b.Level) }) // Critical comes first
	out := &adminv1.Health{Level: HealthNormal, Reasons: h.reasons}
	if len(h.reasons) > 0 {
		out.Level = h.reasons[0].Level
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
		who, hint := c.GetHolder(), "its holder runs redoubt renew; or issue another one and replace its files, which needs no restart: docs/guides/certificates.md"
		if c.GetKind() == "authority" {
			who, hint = "the authority "+who, "make a new authority, node by node and without an outage: docs/guides/certificates.md"
		}
		day := c.GetExpires().AsTime().Format(time.DateOnly)
		if left <= 0 {
			h.add(true, "certificate", hint, "the certificate of %s has ended on %s: no node connects to its holder, or accepts it", who, day)
			continue
		}
		h.add(left < certificateCritical, "certificate", hint, "the certificate of %s ends on %s, in %s: its connections end with it", who, day, inDays(left))
	}
	if s.OpenKey != "" {
		h.add(false, "open-key", "chmod 600 "+s.OpenKey+"; if it may have been copied, revoke its certificate: docs/guides/certificates.md",
			"every user of the host may read the private key of this node")
	}
}

func inDays(d time.Duration) string {
	if d < 48*time.Hour {
		return d.Round(time.Minute).String()
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}
