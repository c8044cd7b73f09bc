package guests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	// The leader looks for new and changed servers in its catalog every pollInterval. Without any, it asks vCenter
	// every refreshInterval, or every retryInterval while something is wrong.
	pollInterval    = 10 * time.Second
	refreshInterval = time.Hour
	retryInterval   = 5 * time.Minute

	inventoryLimit    = 90 * time.Second
	describeLimit     = 2 * time.Minute // for all VMs together
	parallelDescribes = 4
)

// A problem says why the last refresh could not read the inventory.
type problem struct {
	Text string `json:"text"`
	Hint string `json:"hint,omitempty"`
}

// A pass is what one refresh has looked at.
type pass struct {
	connection uint64                     // the version of the settings
	servers    map[redoubt.GroupID]string // a text that changes with the server's hardware and protection
}

func newPass(c *catalog.Catalog, servers []*member) pass {
	p := pass{c.Document(settingsTable.Kind, single).Version, map[redoubt.GroupID]string{}}
	for _, m := range servers {
		p.servers[m.group.ID] = fmt.Sprintln(m.group.UUID, m.group.State == catalog.StateUnprotected, m.identity, m.macs, m.group.Disks)
	}
	return p
}

// Run refreshes the records while this node is the leader, until ctx is done.
func (s *Site) Run(ctx context.Context) {
	for range uptime.Aligned(ctx, pollInterval) {
		if settings, _ := s.Settings(); settings == nil || !s.Cluster.IsLeader() || !s.refreshing.TryLock() {
			continue
		}
		now := newPass(s.Cluster.Catalog(), members(s.Cluster.Catalog()))
		if all := time.Now().After(s.next) || now.connection != s.last.connection; all || !maps.Equal(now.servers, s.last.servers) {
			if err := s.refresh(ctx, all); err != nil && ctx.Err() == nil {
				s.Logger.Warn("cannot refresh the records of VMware guests", "err", err)
			}
		}
		s.refreshing.Unlock()
	}
}

// Refresh compares the records with vCenter now.
func (s *Site) Refresh(ctx context.Context) error {
	for !s.refreshing.TryLock() {
		if err := uptime.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	defer s.refreshing.Unlock()
	return s.refresh(ctx, true)
}

// refresh reads the inventory once. Unless all is set, it reads the hardware only of the servers that have changed.
func (s *Site) refresh(ctx context.Context, all bool) error {
	servers := members(s.Cluster.Catalog())
	now := newPass(s.Cluster.Catalog(), servers)
	inventory, unread := s.inventory(ctx)
	var found *problem
	var records []*Record
	if unread == nil {
		records = match(servers, inventory.VMs)
		var outdated []*Record
		for i, m := range servers {
			if id := m.group.ID; all || !m.hasVM() || m.record.Problem != nil || now.servers[id] != s.last.servers[id] {
				outdated = append(outdated, records[i])
			}
		}
		s.describe(ctx, outdated)
	} else {
		found = &problem{errtext.Describe(unread), redoubt.Hint(unread)}
	}
	err := s.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		if c.Document(settingsTable.Kind, single).Version != now.connection {
			return nil, nil
		}
		docs, err := problemTable.Put(c, single, found)
		for i, r := range records {
			// A record that has changed meanwhile is newer than the inventory, as after a failback to a new VM.
			id := servers[i].group.ID
			if _, exists := c.Group(id); exists && c.Document(recordTable.Kind, string(id)).Version == servers[i].version {
				changed, unreadable := recordTable.Put(c, string(id), r)
				docs, err = append(docs, changed...), errors.Join(err, unreadable)
			}
		}
		return append(docs, recordTable.Orphans(c)...), err
	})
	troubled := slices.ContainsFunc(servers, func(m *member) bool { return len(s.matchHealth(m.group.ID)) > 0 })
	switch s.last = now; {
	case ctx.Err() != nil:
		s.next = time.Time{}
	case err != nil || unread != nil || troubled:
		s.next = time.Now().Add(retryInterval)
	case all:
		s.next = time.Now().Add(refreshInterval)
	}
	return errors.Join(unread, err)
}

func (s *Site) inventory(ctx context.Context) (inventory vcenter.Inventory, err error) {
	ctx, cancel := context.WithTimeout(ctx, inventoryLimit)
	defer cancel()
	err = s.call(ctx, func(api API) (err error) {
		inventory, err = api.Inventory(ctx)
		return err
	})
	return inventory, err
}

// describe reads the hardware of the matched VMs. A record keeps its hardware if that fails.
func (s *Site) describe(ctx context.Context, records []*Record) {
	ctx, cancel := context.WithTimeout(ctx, describeLimit)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(parallelDescribes)
	for _, i := range rand.Perm(len(records)) { // If time runs out, the next pass reaches others.
		r := records[i]
		if r == nil || r.Problem != nil {
			continue
		}
		g.Go(func() error {
			if d, err := s.Client("", "").Describe(ctx, r.VM); err == nil {
				r.Hardware = &d.Hardware
			} else {
				r.Problem = &vcenter.Failure{Cause: vcenter.ErrRefused, Message: errtext.Describe(err), Hint: redoubt.Hint(err)}
			}
			return nil
		})
	}
	_ = g.Wait() // The errors are in the records.
}

// Forget deletes the record of a group, so that the next refresh matches its server again.
func (s *Site) Forget(ctx context.Context, id redoubt.GroupID) error {
	return s.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		if len(c.Document(settingsTable.Kind, single).Body) == 0 {
			return nil, NotConnected("forget the VM of a group")
		}
		d := c.Document(recordTable.Kind, string(id))
		if len(d.Body) == 0 {
			return nil, &redoubt.Error{Op: "find the recorded VM of group", Object: string(id), Err: redoubt.ErrNotFound, Hint: "run redoubt vcenter status to see the matched groups"}
		}
		d.Body = nil
		return []catalog.Document{d}, nil
	})
}

// Health reports that the last refresh could not read the inventory.
func (s *Site) Health() []health.Reason {
	p, _ := problemTable.Get(s.Cluster.Catalog(), single) // Unreadable documents have a reason of their own.
	if p == nil {
		return nil
	}
	return []health.Reason{health.VCenter.New(p.Text).WithHint(p.Hint)}
}

// GroupHealth reports a problem with the match of a group, or with its record.
func (s *Site) GroupHealth(id redoubt.GroupID) []health.Reason {
	reasons := s.matchHealth(id)
	if m, _ := s.member(id); m != nil && m.record != nil && m.group.State != catalog.StateUnprotected {
		if f := m.record.incomplete(); f != nil {
			reasons = append(reasons, health.VCenterNetwork.New(f.Message).WithHint(f.Hint))
		}
	}
	return reasons
}

// matchHealth reports a problem with the match of a group. After a failover, its VM may well be gone.
func (s *Site) matchHealth(id redoubt.GroupID) []health.Reason {
	m, _ := s.member(id)
	if m == nil || m.record == nil || m.record.Problem == nil || m.group.State == catalog.StateUnprotected {
		return nil
	}
	f := m.record.Problem
	if f.Cause == vcenter.ErrNoVM && m.group.Writer != catalog.SourceWriter(m.group.Source) {
		return nil
	}
	return []health.Reason{health.VCenterMatch.New(f.Message).WithHint(f.Hint)}
}
