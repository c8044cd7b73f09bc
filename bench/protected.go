package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/bench/coldcache"
	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
)

const groupName, diskName = "bench", "disk"

// protected is a source with a protected disk, and three nodes.
type protected struct {
	*site.Site
	name    string        // as a rival
	server  *site.Node    // serves the disk: the source, or a node after a failover
	disk    *adminv1.Disk // as the server reports it
	reverse bool          // the server replicates back to the source
}

// newProtected prepares a site for an image, with default settings except for those
// in so. It starts nothing.
func newProtected(ctx context.Context, o options, image string, so site.Options) (*protected, error) {
	so.BinDir, so.Group, so.Disks = o.bin, groupName, []site.Disk{{Name: diskName, Path: image}}
	so.SiteFlush = true                // as at a new site
	so.Dir = filepath.Join(o.dir, "s") // a section has one site at a time
	if err := errors.Join(os.Mkdir(so.Dir, 0o700), site.Reuse(image)); err != nil {
		return nil, err
	}
	s, err := site.New(ctx, so)
	if err != nil {
		return nil, err
	}
	return &protected{Site: s, name: o.name, server: s.Source}, nil
}

// protect starts a site for an image and waits for its first copy. Each of
// nodeSettings is a line for the target section of the nodes' configuration.
func protect(ctx context.Context, o options, image string, so site.Options, nodeSettings ...string) (*protected, error) {
	p, err := newProtected(ctx, o, image, so)
	if err != nil {
		return nil, err
	}
	for _, n := range p.Targets {
		config, err := os.ReadFile(n.Config())
		for _, line := range nodeSettings {
			config = fmt.Appendf(config, "  %s\n", line) // the target section is the last
		}
		if err := errors.Join(err, os.WriteFile(n.Config(), config, 0o600)); err != nil {
			return nil, err
		}
	}
	if err = p.start(ctx, true); err == nil {
		err = p.checkEncryption(ctx)
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// protectRandom protects a new image of random data.
func protectRandom(ctx context.Context, o options, nodeSettings ...string) (*protected, error) {
	image := filepath.Join(o.dir, "protected")
	if err := rig.RandomImage(image, o.size); err != nil {
		return nil, err
	}
	return protect(ctx, o, image, site.Options{}, nodeSettings...)
}

// protectEach protects an image of random data with each build, and returns the sites as rivals.
// It calls prepare for each site.
func protectEach(ctx context.Context, o options, prepare func(*protected) error) (rivals []rival, stop func(), _ error) {
	var sites []*protected
	stop = func() {
		for _, p := range sites {
			p.Close()
		}
	}
	builds, err := o.builds()
	if err != nil {
		return nil, nil, err
	}
	for _, build := range builds {
		p, err := protectRandom(ctx, build)
		if err == nil {
			sites, rivals = append(sites, p), append(rivals, p.rival())
			err = prepare(p)
		}
		if err != nil {
			stop()
			return nil, nil, err
		}
	}
	return rivals, stop, nil
}

// start waits until the disk is served and, with replication, copied. Without
// replication the nodes are never started.
func (p *protected) start(ctx context.Context, replicate bool) error {
	if replicate {
		if err := rig.StartNodes(ctx, p.Site); err != nil {
			return err
		}
	}
	if err := p.Source.Start(); err != nil {
		return err
	}
	if replicate {
		if _, err := rig.AwaitReplicated(ctx, p.Site); err != nil {
			return err
		}
	}
	return p.findDisk(ctx)
}

func (p *protected) findDisk(ctx context.Context) error {
	_, err := p.Wait(ctx, p.server, rig.Timeout, "the disk's socket", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if len(g.GetDisks()) != 1 || g.Disks[0].Socket == "" {
			return fmt.Errorf("not served yet: %v", g.GetHealth())
		}
		p.disk = g.Disks[0]
		return nil
	})
	return err
}

// failOver moves the disk to the first node and commits the failover. After a planned
// failover the source keeps running, and receives the writes by reverse replication.
func (p *protected) failOver(ctx context.Context, o options) error {
	p.server, p.reverse = p.Targets[0], !o.unplanned
	if o.unplanned {
		p.Source.Kill()
	}
	if err := p.Call(ctx, p.server, nil, "failover", o.failoverKind(), groupName, "--node", p.server.Name); err != nil {
		return err
	}
	if err := p.Call(ctx, p.server, nil, "failover", "commit", groupName); err != nil {
		return err
	}
	return p.findDisk(ctx)
}

func (p *protected) checkEncryption(ctx context.Context) error {
	var keys adminv1.GetKeysResponse
	err := p.Call(ctx, p.Targets[0], &keys, "key", "status")
	if err == nil && !keys.Encrypt {
		err = errors.New("the site does not encrypt its data")
	}
	return err
}

// checkSiteFlush fails if the disk is failed over, and a flush would not survive its server.
func (p *protected) checkSiteFlush(ctx context.Context) error {
	if p.server == p.Source {
		return nil
	}
	_, g, err := p.Status(ctx, p.server)
	if err == nil && !flushesOnSite(g) {
		err = fmt.Errorf("flushes are not stored on the site: %v", g.GetProduction())
	}
	return err
}

func flushesOnSite(g *adminv1.Group) bool {
	return g.GetProduction().GetFlush() == "site" && g.GetProduction().GetStandby() != ""
}

// awaitSteadyState waits for a standby, and for the end of the comparison that follows a planned
// failover. That gives way only to Redoubt's clients, so it would run in the rivals' turns.
func (p *protected) awaitSteadyState(ctx context.Context) error {
	_, err := p.Wait(ctx, p.server, rig.Timeout, "a standby and the comparison of the sites", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if !flushesOnSite(g) || p.reverse && !g.GetReverse().GetInSync() {
			return fmt.Errorf("production: %v; comparison: %v", g.GetProduction(), g.GetReverse().GetProof())
		}
		return nil
	})
	return err
}

// hydrated returns the percentage of the disk that has been copied to its server.
func (p *protected) hydrated(ctx context.Context) (float64, error) {
	var list adminv1.ListExportsResponse
	if err := p.Call(ctx, p.server, &list, "disk", "list", groupName); err != nil {
		return 0, err
	}
	for _, e := range list.Exports {
		if h := e.GetHydration(); h.GetTotalBytes() > 0 {
			return 100 * float64(h.DoneBytes) / float64(h.TotalBytes), nil
		}
	}
	return 0, nil
}

// drain waits until all writes are committed at the secondary site, and have reached the source.
func (p *protected) drain(ctx context.Context) error {
	if p.server == p.Source {
		_, err := rig.AwaitReplicated(ctx, p.Site)
		return err
	}
	_, err := p.Wait(ctx, p.server, rig.Timeout, "the last writes to be committed", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g == nil || g.GetCommitted().GetLsn() < g.GetHead().GetLsn() {
			return fmt.Errorf("committed %v of %v", g.GetCommitted(), g.GetHead())
		}
		if has := g.GetReverse().GetCommitted(); p.reverse && has.GetLsn() < g.GetHead().GetLsn() {
			return fmt.Errorf("the source has %v of %v", has, g.GetHead())
		}
		return nil
	})
	return err
}

// settle waits for the work that writes have left to the daemons, so that a rival
// does not pay for it. It then evicts the shards: otherwise each round would need
// new page cache, while the rivals overwrite theirs (see rig.LevelMemory).
func (p *protected) settle(ctx context.Context) error {
	if err := p.drain(ctx); err != nil {
		return err
	}
	for _, n := range []*site.Node{p.server, p.Source} {
		if !n.Alive() {
			continue
		}
		if _, err := p.Wait(ctx, n, rig.Timeout, "the writes to reach the image", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if left := g.GetFigures().GetUnappliedBytes(); left > 0 {
				return fmt.Errorf("%d bytes are left", left)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	awaitQuiet(pidsOf(p.Nodes()))
	for _, n := range p.Targets {
		if err := coldcache.Drop(filepath.Join(n.Dir, "data", "target", "shards")); err != nil {
			return err
		}
	}
	return nil
}

// rival returns the running site as a rival that is not restarted between measurements.
func (p *protected) rival() rival {
	return rival{p.name, func(ctx context.Context, _ job) (*target, error) {
		if err := p.checkSiteFlush(ctx); err != nil {
			return nil, err
		}
		syscall.Sync()
		if p.server == p.Source { // like the rivals' images
			if err := setCache(p.Disks[0].Path, false); err != nil {
				return nil, err
			}
		}
		return &target{engine: nbdEngine(p.disk.Socket, p.disk.Export), replicated: p, stop: func() error { return p.checkSiteFlush(ctx) }}, nil
	}}
}

// remove kills the daemons and deletes their files.
func (p *protected) remove() error {
	p.Close()
	return os.RemoveAll(p.Dir)
}
