package sharing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/target/export"
)

// groupSettings is the site's document for a group. It is void for a later group of the same name.
type groupSettings struct {
	UUID   string       `json:"uuid"`
	Shares settingsList `json:"shares"`
}

var settingsTable = document.Versioned[groupSettings]("share" + catalog.SecretSuffix)

// Keys seal the secrets in the catalog.
type Keys interface {
	Seal(message []byte, label string) ([]byte, error)
	Open(sealed []byte, label string) ([]byte, error)
}

// Site is one node's part in sharing disks at the secondary site. It is safe for concurrent use.
type Site struct {
	*reconciler
	node    *cluster.Node
	keys    Keys
	shared  func(redoubt.GroupID) bool
	exports atomic.Pointer[export.Manager]

	started  time.Time
	reopened bool // the list has been complete once; guarded by turn
}

// NewSite returns a Site that does nothing until it is given the node's exports with Attach.
// shared reports whether the disks of a group may have several writers.
func NewSite(o Options, node *cluster.Node, keys Keys, shared func(redoubt.GroupID) bool) *Site {
	s := &Site{reconciler: newReconciler(o), node: node, keys: keys, shared: shared, started: time.Now()}
	s.wanted, s.synced = s.list, s.publish
	return s
}

// Attach is called once, before Run.
func (s *Site) Attach(exports *export.Manager) { s.exports.Store(exports) }

func settingsOf(c *catalog.Catalog, g catalog.Group) (settingsList, error) {
	v, err := settingsTable.Value(c, string(g.ID))
	if v.UUID != g.UUID {
		return nil, err
	}
	return slices.DeleteFunc(v.Shares, func(s *settings) bool { return s == nil }), nil
}

// settings returns those for the group's production, or for its tests.
func (s *Site) settings(g catalog.Group, test bool) settingsList {
	list, _ := settingsOf(s.node.Catalog(), g) // The site's health reports a document that cannot be read.
	return slices.DeleteFunc(list, func(x *settings) bool { return x.Test != test })
}

// Used reports whether the site has settings for any disk of a group.
func (s *Site) Used(g catalog.Group) bool {
	list, _ := settingsOf(s.node.Catalog(), g)
	return len(list) > 0
}

func (x *settings) inGroup(g catalog.Group) bool {
	return slices.ContainsFunc(g.Disks, func(d redoubt.Disk) bool { return d.ID == x.Disk })
}

// label binds a sealed secret to its share.
func (x *settings) label(g catalog.Group) string {
	return fmt.Sprintf("share %s %d %t", g.UUID, x.Disk, x.Test)
}

// secret returns the secret of x, which may be nil.
func (s *Site) secret(g catalog.Group, x *settings) (string, error) {
	if x == nil || len(x.Secret) == 0 {
		return "", nil
	}
	secret, err := s.keys.Open(x.Secret, x.label(g))
	return string(secret), err
}

// replace stores next in the place of old, unless another command has changed that. Either may be nil.
func (s *Site) replace(ctx context.Context, g catalog.Group, old, next *settings) error {
	return s.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		list, err := settingsOf(c, g)
		if err != nil {
			return nil, err
		}
		key, none := cmp.Or(old, next), &settings{}
		if cmp.Or(list.find(key.Disk, key.Test), none).Revision != cmp.Or(old, none).Revision {
			return nil, &redoubt.Error{Op: "change the share of disk", Object: key.Name, Err: fmt.Errorf("another command has just changed it: %w", redoubt.ErrState), Hint: "run the command again"}
		}
		var value *groupSettings
		if list = list.replace(old, next); len(list) > 0 {
			value = &groupSettings{UUID: g.UUID, Shares: list}
		}
		docs, err := settingsTable.Put(c, string(g.ID), value)
		return slices.Concat(docs, settingsTable.Orphans(c), portalTable.Orphans(c)), err
	})
}

// Share stores the settings of a share. If the disk is production at this site, it waits until the
// share works; if it does not, the earlier settings stay.
func (s *Site) Share(ctx context.Context, g catalog.Group, r *adminv1.ShareDiskRequest, check NodeCheck) (*adminv1.ShareDiskResponse, error) {
	d, err := findDisk(g.ID, g.Disks, r.GetDisk())
	if err != nil {
		return nil, err
	}
	next, err := parse(r, d)
	if err != nil {
		return nil, err
	}
	old := s.settings(g, next.Test).find(d.ID, next.Test)
	if err := next.checkInitiators(old, g.ID, s.shared(g.ID)); err != nil {
		return nil, err
	}
	next.chooseDefaultPortal(old, s.defaultPortTaken(g, next))
	present, err := s.secret(g, old)
	if err != nil {
		return nil, err
	}
	secret, generated := chooseSecret(r, present)
	changes := !next.sameAs(old) || secret != present
	if err := effect.Permit(ctx, changes); err != nil {
		return nil, err
	}
	s.sync(ctx)
	node := cmp.Or(s.status(g.ID, next).Node, s.o.Name)
	info, _ := s.node.Catalog().Node(redoubt.NodeID(node))
	if err := mayReplace(old, next, secret != present, node, info.Addr, s.liveReports(g, next.Test)); err != nil {
		return nil, err
	}
	out := &adminv1.ShareDiskResponse{}
	if out.Warnings, err = s.checkNodes(ctx, g, next, check); err != nil {
		return nil, err
	}
	if secret != "" {
		if next.Secret, err = s.keys.Seal([]byte(secret), next.label(g)); err != nil {
			return nil, err
		}
	}
	if !changes {
		next = old
	} else if err := s.replace(ctx, g, old, next); err != nil {
		return nil, err
	}
	st, err := s.awaitStart(ctx, func() Status { return s.status(g.ID, next) })
	if err != nil {
		if changes { // No one has seen a new secret.
			undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
			defer cancel()
			err = errors.Join(err, s.replace(undo, g, next, old))
		}
		return nil, err
	}
	if out.Share, out.Warnings = st.Share, append(out.Warnings, next.warnings(old)...); generated {
		out.Secret = secret
	}
	return out, nil
}

// Unshare deletes the settings of a share, and waits until production's target is gone.
func (s *Site) Unshare(ctx context.Context, g catalog.Group, r *adminv1.UnshareDiskRequest) (warnings []string, _ error) {
	list, err := settingsOf(s.node.Catalog(), g)
	if err != nil {
		return nil, err
	}
	s.sync(ctx)
	old, reports := list.named(r.GetDisk(), r.GetTest()), func() []report { return s.liveReports(g, r.GetTest()) }
	if err := mayUnshare(r, old, reports()); err != nil {
		return nil, err
	}
	if err := s.replace(ctx, g, old, nil); err != nil {
		return nil, err
	}
	if p := portalOf(s.node.Catalog(), g); p != nil && !r.GetTest() && !s.node.Alive(p.Node) {
		warnings = append(warnings, fmt.Sprintf("node %s, which has the portal, does not respond; it removes the target when it is back", p.Node))
	}
	return warnings, s.awaitRemoval(ctx, old, reports)
}

// Shares returns all settings of a group. Those for production have its state.
func (s *Site) Shares(g catalog.Group) (out []Status) {
	for _, x := range slices.Concat(s.settings(g, false), s.settings(g, true)) {
		out = append(out, s.status(g.ID, x))
	}
	return out
}

// SharesOf returns the shares of an export on this node.
func (s *Site) SharesOf(in *export.Instance) (out []Status) {
	g, _ := s.node.Catalog().Group(in.Group)
	if in.Kind == export.KindFailover {
		return s.Shares(g)
	}
	for _, x := range s.settings(g, true) {
		if sharedTest(in) && slices.ContainsFunc(in.Disks, func(d redoubt.Disk) bool { return d.ID == x.Disk }) {
			out = append(out, x.status(s.reports(keyOf(in)), s.o.Name))
		}
	}
	return out
}

// Await waits for the shares of an export that has just been opened, and describes those that do not work.
func (s *Site) Await(ctx context.Context, in *export.Instance) (warnings []string) {
	return Warnings(Started(ctx, func(ctx context.Context) []*adminv1.Share {
		if len(s.SharesOf(in)) > 0 {
			s.sync(ctx)
		}
		return Messages(s.SharesOf(in))
	}))
}

// Health reports the shares of production, and of this node's test failovers, that do not work.
func (s *Site) Health(id redoubt.GroupID) (out []health.Reason) {
	g, _ := s.node.Catalog().Group(id)
	shares := s.Shares(g)
	if len(shares) == 0 {
		return nil
	}
	for _, in := range s.exports.Load().Instances() {
		if in.Group == id && in.Kind == export.KindTest {
			shares = append(shares, s.SharesOf(in)...)
		}
	}
	for _, st := range shares {
		out = append(out, problems(st, s.shared(id))...)
	}
	return out
}

// methodDisks answers a host with its siteDisks.
const methodDisks = "share.disks"

// siteDisks has the disks that the site shares after a failover, by the UUID of their group.
type siteDisks map[string][]redoubt.DiskID

// Serve answers hosts, each about its own groups.
func (s *Site) Serve(hosts *rpc.Server) {
	rpc.HandleJSON(hosts, methodDisks, func(ctx context.Context, peer pki.Identity, _ struct{}) (siteDisks, error) {
		if err := s.node.Barrier(ctx); err != nil {
			return nil, err
		}
		disks := siteDisks{}
		for _, g := range s.node.Catalog().Groups() {
			if g.Source != peer.Name {
				continue
			}
			for _, x := range s.settings(g, false) {
				disks[g.UUID] = append(disks[g.UUID], x.Disk)
			}
		}
		return disks, nil
	})
}
