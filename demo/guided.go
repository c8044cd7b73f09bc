package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// Guided is the site of "redoubt demo --console": a Showcase with sample files, a history, and three
// tasks. Each task has its own group, and the host that one of them kills has no other group, so
// the tasks work in any order.
type Guided struct {
	*Showcase
	running context.Context // ends with Close

	mu      sync.Mutex // guards started and the hosts' processes, and serialises the tasks' actions
	started map[string]taskStart
}

var guidedGroups = []string{group, "billing", "mail", "wiki"}

// OpenGuided starts the site, and reports its progress to o.Out. Close it after use.
func OpenGuided(ctx context.Context, o Options) (*Guided, error) {
	if err := site.CheckE2fsprogs(); err != nil {
		return nil, err
	}
	s, ctx, err := newShowcase(ctx, o)
	if err != nil {
		return nil, err
	}
	g := &Guided{Showcase: s, running: ctx, started: map[string]taskStart{}}
	steps := []struct {
		title string
		run   func() error
	}{
		{"Creating four disks with sample files", func() error { return each(ctx, guidedGroups, g.format) }},
		{"Starting two hosts and three nodes", func() error { return g.startDaemons(ctx, o.Relay) }},
		{"Copying the disks to the secondary site", func() error { return each(ctx, guidedGroups, g.Replicated) }},
		{"Setting up policies, alerts and a recovery plan", func() error { return g.setUp(ctx) }},
		{"Editing files, running checks and rehearsing a failover", func() error { return g.makeHistory(ctx) }},
	}
	for i, step := range steps {
		fmt.Fprintf(cmp.Or(o.Out, io.Discard), "[%d/%d] %s…\n", i+1, len(steps), step.title)
		if err := step.run(); err != nil {
			err = cmp.Or(ctx.Err(), err)
			g.Close()
			return nil, err
		}
	}
	for i, name := range guidedGroups {
		g.writers.Go(func() { g.keepWriting(ctx, name, o.Seed+uint64(i), 4*time.Second) })
	}
	return g, nil
}

// each calls f for all items at once, and returns the first error.
func each[T any](ctx context.Context, items []T, f func(context.Context, T) error) error {
	all, ctx := errgroup.WithContext(ctx)
	for _, item := range items {
		all.Go(func() error { return f(ctx, item) })
	}
	return all.Wait()
}

// Guest returns the values of --server and --identity for the person who tries the demo.
func (g *Guided) Guest() (server, identity string) {
	return "https://" + g.Targets[0].Addr, filepath.Join(g.Dir, "guest")
}

// Close stops the site, and removes its directory if that is temporary.
func (g *Guided) Close() {
	g.stop()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.Showcase.Close()
}

func (g *Guided) startDaemons(ctx context.Context, relay bool) (err error) {
	g.env = []string{"REDOUBT_DEMO_STATE=" + filepath.Join(g.Dir, "state")}
	g.Scripts = filepath.Join(g.Dir, "alert-scripts")
	if err := errors.Join(os.Mkdir(g.Scripts, 0o700), os.WriteFile(filepath.Join(g.Scripts, "write-to-log"), []byte(sampleAlertScript), 0o700)); err != nil {
		return err
	}
	if err := g.start(ctx, nil, relay); err != nil {
		return err
	}
	for _, person := range []string{"alice", "bob", "carol", "guest"} {
		if err := g.Issue(ctx, "operator", person, filepath.Join(g.Dir, person)); err != nil {
			return err
		}
	}
	var relays []*site.Node
	if relay {
		relays = append(relays, g.Relay)
	}
	g.second, err = g.NewHost(ctx, "s2", "wiki", []site.Disk{{Name: showcaseDisk, Path: g.image("wiki")}}, g.configure("billing", "mail"), relays...)
	if err != nil {
		return err
	}
	g.second.Env = g.env
	return g.second.Start()
}

// An action is one entry in the site's history.
type action func(context.Context) error

func inOrder(ctx context.Context, actions []action) error {
	for _, do := range actions {
		if err := do(ctx); err != nil {
			return err
		}
	}
	return nil
}

// as runs a command with a person's certificate, so that the event log names them.
func (g *Guided) as(person string, args ...string) action {
	return func(ctx context.Context) error {
		server, _ := g.Guest()
		_, err := g.Run(ctx, append([]string{"--json", "--server", server, "--identity", filepath.Join(g.Dir, person)}, args...)...)
		return err
	}
}

// save writes a file on a group's disk, and waits until it is replicated.
func (g *Guided) save(name, path string, content []byte) action {
	return func(ctx context.Context) error {
		if err := g.writeFiles(ctx, name, files{path: content}); err != nil {
			return err
		}
		return g.Replicated(ctx, name)
	}
}

func (g *Guided) setUp(ctx context.Context) error {
	put := func(person, kind, text string, flags ...string) action {
		return func(ctx context.Context) error {
			file := filepath.Join(g.Dir, "sample-"+kind+".yaml")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				return err
			}
			return g.as(person, append([]string{kind, "put", file}, flags...)...)(ctx)
		}
	}
	return inOrder(ctx, []action{
		put("alice", "policy", sampleStandardPolicy, "--shorten"),
		put("alice", "policy", sampleGoldPolicy),
		put("carol", "plan", samplePlan),
		g.as("bob", "alert", "setup", "--name", "on-call", "--command", "write-to-log", "--hold", "10s"),
		g.as("alice", "safeguards", "set", "--delay", "7d"),
	})
}

func (g *Guided) makeHistory(ctx context.Context) error {
	return each(ctx, [][]action{{
		g.save(group, ordersFile, orders(20)),
		g.as("alice", "bookmark", group, "before-upgrade"),
		g.save(group, ordersFile, orders(30)),
		g.as("alice", "bookmark", group, "after-upgrade"),
		g.as("alice", "check", "run", group, "--script", "e2fsck"),
		g.as("bob", "check", "run", "wiki", "--script", "e2fsck"), // A node runs only two at once, and billing's is scheduled.
		g.as("carol", "retention", "hold", group, "audit", "--until", time.Now().AddDate(1, 0, 0).Format(time.DateOnly)),
	}, {
		g.save("wiki", pricesFile, prices(2)),
		g.as("bob", "bookmark", "wiki", "price-review"),
		g.save("wiki", pricesFile, prices(3)),
		g.as("bob", "bookmark", "wiki", "new-prices"), // The bookmarks keep the versions from being pruned.
		g.as("carol", "bookmark", "billing", "month-end"),
		g.as("bob", "retention", "set", "mail", "every=5m,1h=7d"), // becomes a pending request
	}, {
		g.as("carol", "plan", "test", "back-office", "--time", "latest"), // The groups may be too new to have a common time.
		g.as("carol", "plan", "cleanup", "back-office/1"),
		g.as("bob", "failover", "planned", "mail"),
		g.as("bob", "failover", "commit", "mail"),
		g.as("bob", "failback", "mail"),
	}}, inOrder)
}
