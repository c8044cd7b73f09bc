package service

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/document"
	"github.com/redoubt-dr/redoubt/internal/states"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source"
)

// health says how well this node, its site and its groups are, and why not better.
type health struct {
	*secondary
	source   Source // nil without the role
	peers    *peers
	troubles troubles

	documents document.Checker
	reach     reachability
}

// Certificates are the reasons to worry that lie in certificates and keys.
func (s *health) Certificates() []*adminv1.HealthReason {
	return admin.SiteHealth(s.identity()).Reasons
}

// identity is what the health of a node depends on that is about its certificates.
func (s *health) identity() admin.Site {
	site := admin.Site{Now: time.Now(), Certificates: s.certificates()}
	if s.node.Credentials != nil {
		site.OpenKey = s.node.Credentials.OpenKey()
	}
	return site
}

func (s *health) certificates() (out []*adminv1.Certificate) {
	if s.node.Credentials == nil {
		return nil
	}
	all := s.node.Credentials.Expiries()
	if s.target != nil && s.target.Registrar != nil {
		seen := map[string]bool{}
		for _, x := range all {
			seen[x.Holder] = true
		}
		all = append(all, slices.DeleteFunc(s.target.Registrar.Expiries(), func(x pki.Expiry) bool { return seen[x.Holder] })...)
	}
	for _, x := range all {
		out = append(out, &adminv1.Certificate{Holder: x.Holder, Kind: string(x.Kind), Expires: timestamppb.New(x.Ends)})
	}
	return out
}

// siteHealth says how well this node, and the secondary if it belongs to it, can
// do their part for every group.
func (s *health) siteHealth(nodes []*adminv1.ClusterNode) *adminv1.Health {
	site := s.identity()
	site.Nodes = nodes
	if s.node.Groups != nil {
		site.Unlisted = s.node.Groups.Trouble()
		site.Leftovers = s.node.Groups.Host().Leftovers()
	}
	if s.node.Member != nil {
		for _, err := range s.node.Member.Trouble() {
			site.Others = append(site.Others, &adminv1.HealthReason{Level: admin.HealthWarning, Code: "host-cluster", Text: err.Error(), Hint: redoubt.Hint(err)})
		}
	}
	if s.target != nil {
		site.Founding = s.target.Node.Founding()
		site.Others = append(site.Others, s.unstoredWithoutGroup()...)
		site.Others = append(site.Others, s.target.missingKeys()...)
		site.Others = append(site.Others, failedNodes(nodes)...)
		site.Documents = s.documents.Errors(s.target.Node.Catalog())
		if q := s.target.Node.Quorum(); q.Lost {
			site.NoMajority = q.Leaderless
			for _, n := range q.Silent {
				site.Silent = append(site.Silent, string(n))
			}
		}
	}
	site.Others = append(site.Others, s.waitingHere()...)
	return admin.SiteHealth(site)
}

// beside is what the health of g depends on, apart from g; site is this node's.
func (s *health) beside(g *adminv1.Group, site *adminv1.Health) admin.Beside {
	b := admin.Beside{WriterDown: s.peers.silentWriter(g.GetWriter()), Source: s.speaker(g), Site: slices.Concat(site.GetReasons(), site.GetNotices())}
	id := redoubt.GroupID(g.GetId())
	if s.target != nil && g.GetRole() == states.RoleTarget {
		b.Source = append(s.target.suspicionReasons(id), b.Source...)
		b.Unreadable, b.WayOut = s.unreadable(id)
		b.Site = slices.Concat(b.Site, s.target.detectionReasons(id), s.waitingForHost(g), s.leftovers(id), reasons(s.noNewPoints(id)), s.unfit(id),
			reasons(s.target.Store.Clocks(id)), reasons(s.target.Store.Share(id)), reasons(s.unreachable(id)))
	}
	if s.source == nil || g.GetRole() != states.RoleSource {
		return b
	}
	b.Site = s.Certificates() // this node may be a part of another site than that to which it ships
	if g.GetReadOnlyReason() == leaseExpired {
		b.Source = append(b.Source, &adminv1.HealthReason{Level: admin.HealthCritical, Code: "lease-expired", Text: "the disks are read-only: " + leaseExpired,
			Hint: "restore contact with the secondary site. If you are sure that the group has not failed over, you can instead set its lease to 0s"})
	}
	if sg, err := s.source.Group(id); err == nil {
		b.Site = told(b.Site, sg.Troubles())
		b.Open = sg.Open()
		for _, p := range sg.ImageProblems() {
			b.Source = append(b.Source, &adminv1.HealthReason{Level: admin.HealthCritical, Code: p.Code, Text: p.Text, Hint: p.Hint})
		}
		r := sg.Role()
		b.Replaced = r.Replaced && r.Mode == source.ModeWriter
	}
	return b
}

// unreadable says why the group's newest point cannot be opened here; empty if it can.
func (s *health) unreadable(id redoubt.GroupID) (why, wayOut string) {
	switch err := s.target.Store.Unreadable(id); {
	case errors.Is(err, redoubt.ErrCorrupt):
		return err.Error(), redoubt.Hint(err)
	case err != nil:
		return err.Error(), ""
	}
	return "", ""
}

// noNewPoints reports a group whose newest recovery point is not its last stored write.
func (s *health) noNewPoints(id redoubt.GroupID) []ship.Trouble {
	if err := s.target.Store.NoNewPoints(id); err != nil {
		return []ship.Trouble{{Critical: true, Code: "no-new-points", Text: err.Error(), Hint: redoubt.Hint(err)}}
	}
	return nil
}

// speaker says what is wrong with who speaks as the group's source: two hosts do,
// the secondary takes nothing from this one, or it is in an epoch that this site has forgotten.
func (s *health) speaker(g *adminv1.Group) []*adminv1.HealthReason {
	id := redoubt.GroupID(g.GetId())
	var second *ship.Second
	var refused, blocked, damage error
	var later *ship.FencedError
	var forgotten redoubt.Epoch // that this host follows, and the secondary does not know
	var failedOver, noPoints, bothWrite, unfenced bool
	if s.source != nil && g.GetRole() == states.RoleSource {
		if sg, err := s.source.Group(id); err == nil {
			st := sg.Status()
			refused, blocked = st.Refused, sg.Blocked()
			if st.Sender != nil {
				damage = st.Sender.Damage
			}
			if st.Welcome != nil {
				second = st.Welcome.Second
				failedOver = strings.HasPrefix(st.Welcome.Writer, "target/")
				noPoints = st.Welcome.State == states.InitialSync
				forgotten = forgottenEpoch(sg.Role(), st.Welcome.Epoch, failedOver)
				bothWrite = failedOver && st.Role.Mode == source.ModeWriter && st.Hold.State != "" && st.Role.Epoch >= st.Welcome.Epoch
			}
		}
	} else if s.target != nil {
		if tg, ok := s.target.Node.Catalog().Group(id); ok {
			second, unfenced = s.target.Store.Second(&tg), s.target.Store.HostUnfenced(&tg)
		}
		if p, ok := s.target.Exports.Production(id); ok && p.Reverse != nil {
			damage = p.Reverse.Damage
			later, _ = errors.AsType[*ship.FencedError](p.Reverse.LastError)
		}
	}
	reason := func(code, text, hint string) []*adminv1.HealthReason {
		return []*adminv1.HealthReason{{Level: admin.HealthCritical, Code: code, Text: text, Hint: hint}}
	}
	switch {
	case second != nil && (second.Refused || refused == nil): // a refused host no longer hears when its clone is gone
		return reason("second-host", second.Text(), second.Hint(id))
	case blocked != nil:
		return reason("blocked", "replication cannot start: "+blocked.Error(), redoubt.Hint(blocked))
	case refused != nil:
		return reason("refused", "the secondary site rejects this host's writes: "+refused.Error(), redoubt.Hint(refused))
	case damage != nil && g.GetRole() == states.RoleSource:
		return reason("journal-damaged", "replication has stopped: "+damage.Error(),
			"check the journal's disk for errors; then run redoubt resync "+string(id)+" at the secondary site, which reads the data from the images instead")
	case damage != nil:
		return reason("journal-damaged", "reverse replication has stopped: "+damage.Error(), "check this node's disk for errors. To continue by comparing the disks, "+newJournalHint(id))
	case unfenced:
		return reason("outdated", "both sites accept writes, because this site has no record of the host's epoch: was it restored from a backup?",
			"if the host's disks are the right ones, run redoubt failover cancel "+string(id)+". Otherwise commit the failover, and follow redoubt status on the host")
	case bothWrite: // a host that replicates is refused instead
		return reason("outdated", "both sites accept writes, because the secondary site is failed over and has no record of this host's epoch: was it restored from a backup?",
			"if this host's disks are the right ones, protect them under another group name. Otherwise, "+newJournalHint(id))
	case forgotten != 0 && failedOver:
		return reason("outdated", fmt.Sprintf("this host has reached epoch %d and cannot receive reverse replication, because the failed-over disks at the secondary site are in an earlier epoch: was the secondary site restored from a backup?", forgotten),
			newJournalHint(id))
	case forgotten != 0 && noPoints:
		return reason("outdated", fmt.Sprintf("this host is fenced by epoch %d, which the secondary site has no record of, and that site has no recovery point: was it restored from a backup?", forgotten),
			fmt.Sprintf("to continue from this host's disks, run `redoubt group unprotect %[1]s --delete-points` and `redoubt group forget %[1]s` at the secondary site, and then `redoubt group protect %[1]s` on this host", id))
	case forgotten != 0:
		return reason("outdated", fmt.Sprintf("this host is fenced by epoch %d, which the secondary site has no record of, so neither site accepts writes: was the secondary site restored from a backup?", forgotten),
			"at the secondary site, run `redoubt failover unplanned "+string(id)+"`, commit the failover, and start reverse replication; writes that only this host has are kept as a branch")
	case later != nil && uint64(later.Welcome.Epoch) >= g.GetEpoch() && strings.HasPrefix(g.GetWriter(), "target/"):
		return reason("outdated", fmt.Sprintf("the host is in epoch %d, which this site has no record of: was this site restored from a backup?", later.Welcome.Epoch),
			"decide which site has the correct data; `redoubt status` on the host shows how to continue")
	}
	return nil
}

// forgottenEpoch returns the epoch that keeps a host from writing or following, if the secondary's
// epoch is an earlier one; otherwise 0.
func forgottenEpoch(r source.Role, secondary redoubt.Epoch, failedOver bool) redoubt.Epoch {
	known := r.Epoch
	if !failedOver { // production would replicate to it whatever has fenced it
		known = max(known, r.FencedBy.Current())
	}
	if r.Mode == source.ModeWriter || secondary == 0 || secondary >= known {
		return 0
	}
	return known
}

// troublesAge is for how long an answer of Troubles is good: every stream asks.
const troublesAge = time.Second

// troubles remembers what Troubles said last.
type troubles struct {
	mu   sync.Mutex
	at   time.Time
	last []ship.Trouble
}

// Troubles is what the sources that ship to this node are told of the secondary.
func (s *health) Troubles() []ship.Trouble {
	if s.target == nil {
		return nil
	}
	t := &s.troubles
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.at.IsZero() && time.Since(t.at) < troublesAge {
		return t.last
	}
	t.at, t.last = time.Now(), asTroubles(s.siteHealth(s.clusterNodes()))
	return t.last
}

// asTroubles converts reasons and notices for sending to a host.
func asTroubles(h *adminv1.Health) (out []ship.Trouble) {
	for _, r := range slices.Concat(h.Reasons, h.Notices) {
		out = append(out, ship.Trouble{Critical: r.Level == admin.HealthCritical, Notice: r.Level == admin.HealthNotice, Code: r.Code, Text: r.Text, Hint: r.Hint})
	}
	return out
}

// GroupTroubles is what the source of a group is told of its recovery points.
func (s *health) GroupTroubles(id redoubt.GroupID) (out []ship.Trouble) {
	if s.target == nil {
		return nil
	}
	out = slices.Concat(s.noNewPoints(id), s.unreachable(id))
	if g, ok := s.target.Node.Catalog().Group(id); ok {
		out = append(out, asTroubles(admin.GrowthHealth(s.redundancy(g)))...)
	}
	why, wayOut := s.unreadable(id)
	for _, r := range admin.RecoveryHealth(string(id), s.lastCheck(id), why, wayOut).Reasons {
		out = append(out, ship.Trouble{Critical: r.Level == admin.HealthCritical, Code: r.Code, Text: s.node.Name + " reports: " + r.Text, Hint: r.Hint})
	}
	return out
}

// told adds what the secondary suffers from to the reasons that this node knows.
func told(out []*adminv1.HealthReason, all []ship.Trouble) []*adminv1.HealthReason {
	for _, r := range reasons(all) {
		if slices.ContainsFunc(out, func(x *adminv1.HealthReason) bool { return x.Code == r.Code && x.Text == r.Text }) {
			continue // both sides see each other's certificates
		}
		if r.Hint != "" && r.Code != codeUnreachable { // That hint is about this host.
			r.Hint = "at the secondary site: " + r.Hint
		}
		out = append(out, r)
	}
	return out
}

func reasons(all []ship.Trouble) (out []*adminv1.HealthReason) {
	for _, t := range all {
		r := &adminv1.HealthReason{Level: admin.HealthWarning, Code: t.Code, Text: t.Text, Hint: t.Hint}
		if t.Critical {
			r.Level = admin.HealthCritical
		} else if t.Notice {
			r.Level = admin.HealthNotice
		}
		out = append(out, r)
	}
	return out
}

// newJournalHint says how to make reverse replication start again with a comparison of the disks.
func newJournalHint(id redoubt.GroupID) string {
	return "stop redoubtd on the protected host, move the directory named journal out of DATA_DIR/groups/" + string(id) +
		", create the file without-journal in the group's directory, and start redoubtd; the host's blocks that differ from the failed-over disks are kept as a branch"
}
