// Package register is the secondary site's list of protected servers. It answers the calls that
// package server defines.
package register

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
)

const maxEntry = 64 << 10 // bytes

// entry is the document of a group.
type entry struct {
	server.Description
	GroupUUID string `json:"group_uuid"`
}

var entries = document.Versioned[entry]("server")

// Description returns nil if the group is not a server.
func Description(c *catalog.Catalog, g catalog.Group) (*server.Description, error) {
	e, err := entries.Get(c, string(g.ID))
	if e == nil || e.GroupUUID != g.UUID {
		return nil, err
	}
	return &e.Description, nil
}

// Site answers servers on one node.
type Site struct {
	Cluster  groupspec.Cluster
	Resync   func(ctx context.Context, id redoubt.GroupID, host string) (catalog.Group, error)
	Starting func(redoubt.GroupID) bool         // see server.SiteStatus
	Grace    func(*catalog.Group) time.Duration // for an announced shutdown
}

// Serve registers the methods that servers call.
func (s *Site) Serve(hosts *rpc.Server) {
	rpc.HandleJSON(hosts, server.MethodStatus, groupspec.ForHosts(s.status))
	rpc.HandleJSON(hosts, server.MethodDescribe, groupspec.ForHosts(s.describe))
	rpc.HandleJSON(hosts, server.MethodResync, groupspec.ForHosts(s.resync))
	rpc.HandleJSON(hosts, server.MethodShutdown, groupspec.ForHosts(s.shutDown))
	rpc.HandleJSON(hosts, server.MethodStarted, groupspec.ForHosts(s.started))
}

func (s *Site) status(ctx context.Context, host string, id redoubt.GroupID) (out server.SiteStatus, err error) {
	if err := s.Cluster.Barrier(ctx); err != nil {
		return out, err
	}
	c := s.Cluster.Catalog()
	g, _ := c.Group(id)
	if g.Source != host {
		return out, nil
	}
	out.GroupDisks, out.Epoch, out.FailedOver = g.Disks, g.Epoch, g.Writer != catalog.SourceWriter(host)
	out.Starting = out.FailedOver && s.Starting(id)
	newest, _ := c.NewestCut(id)
	out.NewestPoint = newest.Time
	out.Description, err = Description(c, g)
	return out, err
}

func errNotHost(host string) error {
	return fmt.Errorf("the secondary site has no such group of host %s: %w", host, redoubt.ErrNotFound)
}

func (s *Site) describe(ctx context.Context, host string, d server.Description) (any, error) {
	return nil, s.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		g, _ := c.Group(d.Group)
		if g.Source != host {
			return nil, errNotHost(host)
		}
		docs, err := entries.Put(c, string(g.ID), &entry{d, g.UUID})
		if len(docs) == 0 {
			return nil, err
		}
		if len(docs[0].Body) > maxEntry {
			return nil, fmt.Errorf("the description of the server is larger than %d bytes: %w", maxEntry, redoubt.ErrInvalid)
		}
		return append(docs, entries.Orphans(c)...), nil
	})
}

// resync begins a resynchronisation if the group is waiting for one.
func (s *Site) resync(ctx context.Context, host string, id redoubt.GroupID) (any, error) {
	status, err := s.status(ctx, host, id)
	if err != nil {
		return nil, err
	}
	if status.Description == nil {
		return nil, errNotHost(host)
	}
	if g, _ := s.Cluster.Catalog().Group(id); g.State == catalog.StateResyncRequired {
		_, err = s.Resync(ctx, id, "")
	}
	return nil, err
}
