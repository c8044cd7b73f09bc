package hostcluster

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
)

const maxRecord = 64 << 10 // bytes

// record is the document of a group.
type record struct {
	Report
	Reporter string            `json:"reporter"` // not the owner from a move until its first report
	Claims   map[string]int32  `json:"claims,omitempty"`
	Former   map[string]string `json:"former,omitempty"` // addresses of former owners that may still have the group
}

var records = document.Versioned[record]("vm-cluster")

// Cluster is what a Site needs of a cluster.Node.
type Cluster interface {
	groupspec.Cluster
	Propose(context.Context, catalog.Command) (any, error)
}

// Site answers the hosts on one node. It is safe for concurrent use.
type Site struct {
	Cluster Cluster
	Now     func() time.Time
	Logger  *slog.Logger

	mu    sync.Mutex
	cache document.Cache[record]
}

// Serve registers the methods that hosts call.
func (s *Site) Serve(hosts *rpc.Server) {
	rpc.HandleJSON(hosts, methodList, groupspec.ForHosts(s.list))
	rpc.HandleJSON(hosts, methodReport, groupspec.ForHosts(s.report))
	rpc.HandleJSON(hosts, methodClaim, groupspec.ForHosts(s.claim))
	rpc.HandleJSON(hosts, methodLeave, groupspec.ForHosts(s.leave))
	rpc.HandleJSON(hosts, methodFailedOver, groupspec.ForHosts(s.failedOver))
}

// FormerHosts returns the addresses, by name, of the other hosts that may still hold branches of a group.
func FormerHosts(c *catalog.Catalog, id redoubt.GroupID) (map[string]string, error) {
	g, _ := c.Group(id)
	r, err := recordOf(c, &g)
	delete(r.Former, g.Source)
	return r.Former, err
}

// recordOf returns a group's record, which is empty if it has none.
func recordOf(c *catalog.Catalog, g *catalog.Group) (record, error) {
	r, err := records.Get(c, string(g.ID))
	out := record{Claims: map[string]int32{}, Former: map[string]string{}}
	if r != nil && r.GroupUUID == g.UUID {
		out.Report, out.Reporter = r.Report, r.Reporter
		maps.Copy(out.Claims, r.Claims)
		maps.Copy(out.Former, r.Former)
	}
	return out, err
}

// reportOf returns the report of the group's owner. What another host has reported says nothing
// about whether the owner runs the VM.
func (r record) reportOf(owner string) Report {
	if r.Reporter != owner {
		r.Presence = Moving
	}
	return r.Report
}

func (s *Site) list(ctx context.Context, host, tag string) (out listing, err error) {
	if err := s.Cluster.Barrier(ctx); err != nil {
		return out, err
	}
	c := s.Cluster.Catalog()
	s.mu.Lock()
	err = records.Load(c, &s.cache)
	all := s.cache
	s.mu.Unlock()
	if err != nil { // leaving a VM out would allow it to start
		return out, err
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		r := all[name].Value
		g, ok := c.Group(r.Group)
		_, former := r.Former[host]
		concerned := g.Source == host || former || slices.Contains(r.Hosts, host)
		if !ok || g.UUID != r.GroupUUID || !concerned {
			continue
		}
		out.Entries = append(out.Entries, Entry{Report: r.reportOf(g.Source), Claims: r.Claims, Owner: g.Source, Epoch: g.Epoch, Disks: g.Disks,
			Former: former, Arriving: r.Reporter != g.Source, FailingOver: g.State == catalog.StateFailingOver,
			FailedOver: g.Writer != catalog.SourceWriter(g.Source), Unprotected: g.State == catalog.StateUnprotected})
	}
	body, err := json.Marshal(out.Entries)
	if out.Tag = fmt.Sprintf("%x", sha256.Sum256(body)); out.Tag == tag {
		out.Entries = nil
	}
	return out, err
}

func (s *Site) failedOver(ctx context.Context, host string, id redoubt.GroupID) (bool, error) {
	if err := s.Cluster.Barrier(ctx); err != nil {
		return false, err
	}
	g, _ := s.Cluster.Catalog().Group(id)
	return g.Source == host && g.State != catalog.StateUnprotected && g.Writer != catalog.SourceWriter(host), nil
}

func (s *Site) report(ctx context.Context, host string, report Report) (any, error) {
	return nil, s.edit(ctx, report.Group, func(g *catalog.Group, r *record) error {
		if g.Source != host || g.UUID != report.GroupUUID {
			return fmt.Errorf("%s is not the host of the requested group: %w", host, redoubt.ErrDenied)
		}
		r.Report, r.Reporter = report, host
		r.Clones = maps.Clone(r.Clones)
		maps.DeleteFunc(r.Claims, func(other string, _ int32) bool { return other == host || !slices.Contains(r.Hosts, other) })
		return nil
	})
}

func (s *Site) claim(ctx context.Context, host string, c claim) (moved bool, err error) {
	err = s.edit(ctx, c.Group, func(g *catalog.Group, r *record) error {
		if !slices.Contains(r.Hosts, host) {
			return fmt.Errorf("the host of the requested group does not list %s in libvirt.cluster: %w", host, redoubt.ErrDenied)
		}
		if moved = false; g.Epoch != c.Epoch || g.Source == host {
			return nil // the caller decides again with its next listing
		}
		moved = r.grants(g.Source, host, c)
		switch {
		case moved:
			if err := g.PermitsMove(); err != nil {
				return err
			}
			if r.Reporter == host { // the group left, and returns before its owner has reported
				r.Reporter = ""
			}
			r.Former[g.Source] = g.SourceAddr
		case c.Presence != Running:
			delete(r.Claims, host)
		default:
			r.Claims[host] = c.Run
		}
		return nil
	})
	if err != nil || !moved {
		return false, err
	}
	if _, err := s.Cluster.Propose(ctx, catalog.MoveGroup{Group: c.Group, NewEpoch: c.Epoch + 1, Source: host, Now: s.Now().UnixNano()}); err != nil {
		return false, err
	}
	s.Logger.Info("the group has followed its VM to another host", "group", c.Group, "host", host, "epoch", c.Epoch+1)
	return true, nil
}

// grants reports whether a claim of host succeeds.
func (r record) grants(owner, host string, c claim) bool {
	atOwner := r.reportOf(owner).Presence
	switch {
	case c.Presence == Off:
		return atOwner == Absent
	case c.Presence != Running, r.Clones[host] == c.Run:
		return false
	}
	unanswered := c.Overdue && r.Claims[host] == c.Run
	return atOwner == Off || atOwner == Absent || unanswered
}

func (s *Site) leave(ctx context.Context, host string, id redoubt.GroupID) (any, error) {
	return nil, s.edit(ctx, id, func(_ *catalog.Group, r *record) error {
		if _, ok := r.Former[host]; !ok {
			return fmt.Errorf("%s is not a former host of the requested group: %w", host, redoubt.ErrDenied)
		}
		delete(r.Former, host)
		return nil
	})
}

// edit changes a group's record, and deletes the records of groups that no longer exist.
func (s *Site) edit(ctx context.Context, id redoubt.GroupID, change func(*catalog.Group, *record) error) error {
	return s.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		g, _ := c.Group(id)
		r, err := recordOf(c, &g)
		if err == nil {
			err = change(&g, &r)
		}
		if err != nil {
			return nil, err
		}
		maps.DeleteFunc(r.Clones, func(host string, run int32) bool { return r.Claims[host] != run })
		docs, err := records.Put(c, string(id), &r)
		if len(docs) == 0 {
			return nil, err
		}
		if len(docs[0].Body) > maxRecord {
			return nil, fmt.Errorf("the description of the VM is larger than %d bytes: %w", maxRecord, redoubt.ErrInvalid)
		}
		return append(docs, records.Orphans(c)...), nil
	})
}
