package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// Site is what the health of everything at one node depends on, whatever the group.
type Site struct {
	Founding   string        // why this node has not founded its cluster yet; empty: it has, or does not found one
	NoMajority time.Duration // for how long the nodes of the secondary have had no leader; 0: they have one, or it is an election
	Silent     []string      // voters that do not answer, then
	Nodes      []*adminv1.ClusterNode
	Revoked    []string // the IDs of the nodes whose certificates are revoked
	Unlisted   error    // why this host may have groups that it does not list
	Leftovers  []error  // groups that it no longer runs, with writes that their images may lack
	Documents  []error  // one for each document of the catalog that this node cannot decode

	Others []*adminv1.HealthReason // reasons that the caller has found

	Now          time.Time
	Certificates []*adminv1.Certificate
	OpenKey      string // file of the node's private key, if everybody on its host may read it
}

// SiteHealth says how well a node can do its part for all groups, and why not better.
func SiteHealth(s Site) *adminv1.Health {
	h := &assessment{reasons: slices.Clone(s.Others)}
	h.listed(s)
	for _, err := range s.Leftovers {
		h.add(health.UnappliedWrites.New(err))
	}
	for _, err := range s.Documents {
		h.add(health.DocumentUnreadable.New(err))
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
func (h *assessment) listed(s Site) {
	if s.Unlisted != nil {
		h.add(health.GroupsUnlisted.New(s.Unlisted))
	}
}

// founded: a founder waits for all others, which may have what it has lost.
func (h *assessment) founded(s Site) {
	if s.Founding != "" {
		h.add(health.NotFounded.New(s.Founding))
	}
}

// majority: without one nothing is committed, and nothing can be failed over.
func (h *assessment) majority(s Site) {
	switch {
	case s.NoMajority == 0:
	case len(s.Silent) > 0:
		h.add(health.NoQuorumWithout.New(s.NoMajority.Round(time.Second), strings.Join(s.Silent, ", ")))
	default:
		h.add(health.NoQuorum.New(s.NoMajority.Round(time.Second)))
	}
}

// awayAfter is for how long a node may be silent, as during a restart.
const awayAfter = 15 * time.Second

// NeededNodeHint says what to do about a silent node whose shards the others cannot rebuild.
// It keeps the text of version 0.5.0; health reasons carry the current hint.
const NeededNodeHint = "start redoubtd on that node. If only its disk is left, read it with redoubt rescue. If the disk is lost too, the recovery points that need these segments cannot be recovered: " +
	"for each group with degraded segments, run `redoubt resync GROUP` to get usable points again. The node can be removed once the old points are gone. " +
	"Unless the group has a lock or the site delays deletions, you can delete them at once with `redoubt group unprotect GROUP --delete-points`, and then protect the group again"

// away: while a node is silent, what it holds has one shard less.
func (h *assessment) away(s Site) {
	for _, n := range s.Nodes {
		recent := n.LastContact != nil && s.Now.Sub(n.LastContact.AsTime()) < awayAfter
		responds := n.GetAlive() || n.GetSelf() || recent
		if isMember(n) && n.GetNeededSegments() == 0 && slices.Contains(s.Revoked, n.GetId()) {
			h.add(health.NodeRevoked.New(n.GetId()))
			continue
		}
		if !isMember(n) || responds || s.NoMajority > 0 {
			continue
		}
		since := "yet"
		if n.LastContact != nil {
			since = "since " + n.LastContact.AsTime().UTC().Format(time.RFC3339)
		}
		if n.GetNeededSegments() > 0 {
			h.add(health.NeededNodeAway.New(n.GetId(), since, n.NeededSegments))
			continue
		}
		h.add(health.NodeAway.New(n.GetId(), since))
	}
}

func isMember(n *adminv1.ClusterNode) bool {
	return n.GetState() == states.NodeActive || n.GetState() == states.NodeDraining
}

// room: a node whose disk is full takes no shards.
func (h *assessment) room(nodes []*adminv1.ClusterNode) {
	for _, n := range nodes {
		if n.GetRoom() == "" || n.GetState() == states.NodeRemoved {
			continue
		}
		free, size := n.GetFreeBytes()>>20, n.GetSizeBytes()>>20
		if n.GetRoom() == "low" {
			h.add(health.NodeNearlyFull.New(n.GetId(), free, size))
		} else {
			h.add(health.NodeFull.New(n.GetId(), free, size, n.GetNeededBytes()>>20))
		}
	}
}

// sum sets the notices apart, orders the reasons with the worst first, and takes the level of the first.
func (h *assessment) sum() *adminv1.Health {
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
func (h *assessment) certificates(s Site) {
	for _, c := range s.Certificates {
		left := c.GetExpires().AsTime().Sub(s.Now)
		if left >= certificateWarning {
			continue
		}
		who, hint := c.GetHolder(), ""
		if c.GetKind() == "authority" {
			who, hint = "the CA "+who, "replace the CA, which is done node by node without an outage (see docs/guides/certificates.md)"
		}
		day := c.GetExpires().AsTime().Format(time.DateOnly)
		if left <= 0 {
			h.add(health.CertificateExpired.New(who, day).WithHint(hint))
			continue
		}
		h.add(health.CertificateExpires.New(who, day, inDays(left)).WithHint(hint).CriticalIf(left < certificateCritical))
	}
	if s.OpenKey != "" {
		h.add(health.OpenKey.New(s.OpenKey))
	}
}

func inDays(d time.Duration) string {
	if d < 48*time.Hour {
		return d.Round(time.Minute).String()
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}
