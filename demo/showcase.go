package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// Showcase is a running site to look at: groups under a light load, with bookmarks, a check,
// a hold, a policy and a plan. Its first target serves the console.
type Showcase struct {
	*site.Site
	Relay     *site.Node // nil without one
	second    *site.Node // if set, the host of all groups but shop
	env       []string   // of the daemons
	temporary bool       // the folder goes with Close
	stop      context.CancelFunc
	writers   sync.WaitGroup
}

const showcasePlan = `version: 1
name: webshop
description: The web shop, started after its database
stages:
  - name: database
    groups:
      - name: billing
  - name: front
    groups:
      - name: shop
      - name: mail
    post:
      - name: customers-come-back
        confirm: Does the shop respond? If so, redirect the customers to this site.
`

const showcasePolicy = `name: gold
description: Business-critical services
match:
  groups: {service: billing}
bookmark_every: 5m
`

// showcaseCheck needs no NBD client. It finds the command in the site's folder.
const showcaseCheck = `#!/bin/sh
site=$(dirname "$0")/..
"$site/command" --socket "$site/$REDOUBT_NODE/run/admin.sock" export --at "$REDOUBT_POINT" \
	--to "$REDOUBT_SCRATCH/disk" "$REDOUBT_GROUP/$REDOUBT_DISK_1_NAME" >/dev/null || exit 75
exec e2fsck -fn "$REDOUBT_SCRATCH/disk"
`

// OpenShowcase starts the site. Of o it takes the folders, Keep, Seed and Relay. Close it after use.
func OpenShowcase(ctx context.Context, o Options) (_ *Showcase, err error) {
	s, load, err := newShowcase(ctx, o)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	others := []string{"billing", "mail", "wiki"}
	for _, name := range append(others, group) {
		if err := s.makeDisk(ctx, name); err != nil {
			return nil, err
		}
	}
	if err := s.start(ctx, others, o.Relay); err != nil {
		return nil, err
	}
	for i, name := range append(others, group) {
		if err := s.Replicated(ctx, name); err != nil {
			return nil, err
		}
		s.writers.Go(func() { s.keepWriting(load, name, o.Seed+uint64(i), time.Second) })
	}
	return s, s.furnish(ctx)
}

// newShowcase starts nothing. The context that it returns ends with Close.
func newShowcase(ctx context.Context, o Options) (*Showcase, context.Context, error) {
	dir, err := o.folder()
	if err != nil {
		return nil, nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	options := site.Options{BinDir: o.BinDir, Dir: dir, Group: group, JournalMax: "256MiB", Segment: "4MiB", Checks: filepath.Join(dir, "checks"), CheckTime: "2m"}
	return &Showcase{Site: &site.Site{Options: options}, temporary: o.WorkDir == "" && !o.Keep, stop: stop}, ctx, nil
}

// host returns the protected host of a group.
func (s *Showcase) host(name string) *site.Node {
	if s.second != nil && name != group {
		return s.second
	}
	return s.Source
}

// Node returns the node of this name, which may be the relay.
func (s *Showcase) Node(name string) (*site.Node, error) {
	if s.Relay != nil && s.Relay.Name == name {
		return s.Relay, nil
	}
	return s.Site.Node(name)
}

// configure returns groups for a configuration file. A command would list them outside the site's folder.
func (s *Showcase) configure(names ...string) (groups []string) {
	for _, name := range names {
		groups = append(groups, fmt.Sprintf("{name: %s, labels: {service: %[1]s}, journal: {max: %s, segment: %s}, disks: [{name: %s, path: %q}]}",
			name, s.JournalMax, s.Segment, showcaseDisk, s.image(name)))
	}
	return groups
}

// start starts the nodes, and the host of shop and these other groups. Their images must exist.
func (s *Showcase) start(ctx context.Context, others []string, relay bool) error {
	o := s.Options
	o.Disks, o.Others = []site.Disk{{Name: showcaseDisk, Path: s.image(group)}}, s.configure(others...)
	made, err := site.New(ctx, o)
	if err != nil {
		return err
	}
	s.Site = made
	command, err := filepath.Abs(filepath.Join(s.BinDir, "redoubt"))
	err = errors.Join(err, s.ServeConsole(s.Targets[0]), os.MkdirAll(s.Checks, 0o700),
		os.Symlink(command, filepath.Join(s.Dir, "command")),
		os.WriteFile(filepath.Join(s.Checks, "e2fsck"), []byte(showcaseCheck), 0o700))
	if err != nil {
		return err
	}
	if relay {
		if s.Relay, err = startRelay(ctx, s.Site); err != nil {
			return err
		}
	}
	for _, n := range s.Nodes() {
		n.Env = s.env
		if err := n.Start(); err != nil {
			return err
		}
	}
	return nil
}

// Protect makes a further group at the source, and waits for its first recovery point.
func (s *Showcase) Protect(ctx context.Context, name string) error {
	if err := s.makeDisk(ctx, name); err != nil {
		return err
	}
	if err := s.Call(ctx, s.Source, nil, "group", "create", name, showcaseDisk+"="+s.image(name), "--set", "journal.max="+s.JournalMax, "--set", "journal.segment="+s.Segment); err != nil {
		return err
	}
	return s.Replicated(ctx, name)
}

// Replicated waits until what the source has written to a group so far is a recovery point.
func (s *Showcase) Replicated(ctx context.Context, name string) error {
	target, err := s.AnyTarget()
	if err != nil {
		return err
	}
	var head uint64
	for _, n := range []*site.Node{s.host(name), target} {
		_, err := s.Wait(ctx, n, 4*patience, "the replication of "+name, func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
			i := slices.IndexFunc(st.Groups, func(g *adminv1.Group) bool { return g.Id == name })
			if i < 0 {
				return errors.New("the daemon does not list the group yet")
			}
			g := st.Groups[i]
			if g.BaselineLsn == 0 || g.GetCommitted().GetLsn() < max(head, g.BaselineLsn) {
				return fmt.Errorf("the group's state is %s, and it is replicated up to LSN %d", g.State, g.GetCommitted().GetLsn())
			}
			head = g.GetHead().GetLsn()
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// furnish does what the operators of a site would have done by now.
func (s *Showcase) furnish(ctx context.Context) error {
	plan, policy := filepath.Join(s.Dir, "webshop.yaml"), filepath.Join(s.Dir, "gold.yaml")
	err := errors.Join(
		os.WriteFile(plan, []byte(showcasePlan), 0o600),
		os.WriteFile(policy, []byte(showcasePolicy), 0o600))
	if err != nil {
		return err
	}
	host, node := s.Source, s.Targets[0]
	for _, step := range []struct {
		at   *site.Node
		args []string
	}{
		{host, []string{"bookmark", group, "before-upgrade"}},
		{node, []string{"policy", "put", policy}},
		{node, []string{"check", "run", group, "--script", "e2fsck"}},
		{node, []string{"plan", "put", plan}},
		{node, []string{"retention", "hold", group, "audit", "--until", time.Now().AddDate(1, 0, 0).Format(time.DateOnly)}},
		{host, []string{"bookmark", "billing", "month-end"}},
		{host, []string{"bookmark", group, "after-upgrade"}},
	} {
		if err := s.Call(ctx, step.at, nil, step.args...); err != nil {
			return err
		}
		if err := s.Write(ctx, group, 20); err != nil {
			return err
		}
	}
	return nil
}

// Close ends the load and the daemons.
func (s *Showcase) Close() {
	s.stop()
	if s.Source != nil {
		s.Site.Close()
	}
	if s.second != nil {
		s.second.Kill()
	}
	s.writers.Wait()
	if s.Relay != nil {
		s.Relay.Kill()
	}
	if s.temporary {
		os.RemoveAll(s.Dir)
	}
}
