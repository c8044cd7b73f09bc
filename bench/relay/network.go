package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

const (
	targets     = 3
	diskName    = "a"
	diskSize    = 3 << 20
	waitTimeout = 2 * time.Minute
)

// slowLink is the link between the sites during a measurement. The delay applies in each direction.
var slowLink = lan.Way{Rate: 4 << 20, Delay: 10 * time.Millisecond}

// replicationPath is how the hosts reach the secondary site.
type replicationPath string

const (
	direct  replicationPath = "direct"
	relayed replicationPath = "relay"
)

// network is a primary site of protected hosts and a relay, and a secondary site behind one link.
// In the LAN, the first host comes first, then the targets, the other hosts and the relay.
type network struct {
	dir   string
	lan   *lan.LAN
	link  *lan.Link
	hosts []*site.Site // one for each protected host; they share their targets
	relay *site.Node
}

// newNetwork creates the namespaces, disks and configurations. It starts no daemon.
func newNetwork(ctx context.Context, o options, hosts int) (*network, error) {
	dir, err := os.MkdirTemp(o.dir, "rr") // a short name, because socket paths are limited
	if err != nil {
		return nil, err
	}
	n := &network{dir: dir}
	if err := n.create(ctx, o.bin, hosts); err != nil {
		return nil, errors.Join(err, n.close())
	}
	return n, nil
}

func (n *network) create(ctx context.Context, bin string, hosts int) (err error) {
	machines := hosts + targets + 1
	if n.lan, err = lan.New(machines, 1500); err != nil {
		return err
	}
	if n.link, err = n.lan.Link(1, targets); err != nil {
		return err
	}
	o := site.Options{BinDir: bin, Dir: n.dir, Targets: targets, Group: "s1", JournalMax: "512MiB", Segment: "4MiB", OnFull: "block"}
	for i := range machines {
		o.Hosts = append(o.Hosts, site.Host{Addr: n.lan.Host(i).Addr, In: n.lan.Host(i).In()})
	}
	if o.Disks, err = n.createDisk(1); err != nil {
		return err
	}
	first, err := site.New(ctx, o)
	if err != nil {
		return err
	}
	n.hosts = append(n.hosts, first)
	for number := 2; number <= hosts; number++ {
		host := *first
		host.Group = fmt.Sprintf("s%d", number)
		if host.Disks, err = n.createDisk(number); err != nil {
			return err
		}
		if host.Source, err = first.NewSource(ctx, host.Group, host.Disks...); err != nil {
			return err
		}
		n.hosts = append(n.hosts, &host)
	}
	n.relay, err = first.NewRelay(ctx, "relay1", "room: 4GiB")
	return err
}

func (n *network) createDisk(host int) ([]site.Disk, error) {
	image := filepath.Join(n.dir, fmt.Sprintf("disk%d", host))
	return []site.Disk{{Name: diskName, Path: image}}, site.MakeRaw(image, diskSize, uint64(host))
}

// close kills the daemons and removes the namespaces and files.
func (n *network) close() (err error) {
	for _, host := range n.hosts {
		host.Close()
	}
	if n.relay != nil {
		n.relay.Kill()
	}
	if n.lan != nil {
		err = n.lan.Close()
	}
	return errors.Join(err, os.RemoveAll(n.dir))
}

// start starts the daemons, waits for the initial copies and then slows the link down.
func (n *network) start(ctx context.Context, path replicationPath) error {
	first := n.hosts[0]
	daemons := append([]*site.Node(nil), first.Targets...)
	if path == relayed {
		daemons = append(daemons, n.relay)
	}
	for _, d := range daemons {
		if err := d.Start(); err != nil {
			return err
		}
	}
	for _, d := range daemons {
		if _, err := first.Wait(ctx, d, waitTimeout, d.Name+" to start", func(*adminv1.GetStatusResponse, *adminv1.Group) error { return nil }); err != nil {
			return err
		}
	}
	if err := n.restartHosts(ctx, path); err != nil {
		return err
	}
	n.link.Set(slowLink)
	return nil
}

// restartHosts restarts every host on the given path and waits until it is protected. A host that
// uses the relay has no route to the targets, so it cannot bypass the relay.
func (n *network) restartHosts(ctx context.Context, path replicationPath) error {
	var relays []*site.Node
	if path == relayed {
		relays = append(relays, n.relay)
	}
	for i, host := range n.hosts {
		host.Source.Kill()
		machine := i
		if i > 0 {
			machine += targets
		}
		for target := 1; target <= targets; target++ {
			n.lan.Both(machine, target, lan.Way{Cut: path == relayed})
		}
		if err := host.UseRelays(relays...); err != nil {
			return err
		}
		if err := host.Source.Start(); err != nil {
			return err
		}
	}
	for _, host := range n.hosts {
		if err := n.waitProtected(ctx, host, path); err != nil {
			return err
		}
	}
	return nil
}

// waitProtected waits until the host accepts writes and has replicated all of them on the given path.
func (n *network) waitProtected(ctx context.Context, host *site.Site, path replicationPath) error {
	_, err := host.Wait(ctx, host.Source, waitTimeout, host.Group+" to be protected", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		legs := g.GetWay().GetLegs()
		switch {
		case g.GetState() != states.Protected || g.GetReadOnly():
			return fmt.Errorf("state %s, read-only %t", g.GetState(), g.GetReadOnly())
		case len(g.Disks) == 0 || g.Disks[0].Socket == "":
			return errors.New("the disk is not served")
		case !g.GetLink().GetConnected() || g.GetCommitted().GetLsn() < g.GetHead().GetLsn():
			return fmt.Errorf("committed %v of %v", g.GetCommitted(), g.GetHead())
		case path == relayed && (len(legs) != 2 || legs[0].To != n.relay.Name):
			return fmt.Errorf("replication path %v", g.GetWay())
		}
		return nil
	})
	return err
}

// dialDisk connects to the host's protected disk.
func dialDisk(ctx context.Context, host *site.Site) (*oracle.Client, error) {
	_, g, err := host.Status(ctx, host.Source)
	if err != nil {
		return nil, err
	}
	if len(g.Disks) == 0 {
		return nil, fmt.Errorf("%s serves no disk", host.Group)
	}
	return oracle.Dial(ctx, g.Disks[0].Socket, g.Disks[0].Export)
}
