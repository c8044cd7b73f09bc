package source

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
)

// maxDisks is how many disks of a group a secondary takes.
const maxDisks = 1024

// newDisk is a disk whose image is open, and that the group does not have yet.
type newDisk struct {
	DiskConfig
	disk  redoubt.Disk
	image *blockdev.Image // nil for a captured disk
	mark  imageMark
}

// AddDisks serves more disks while the others are used; they are copied, and then join the
// group's points. commit is called once all of them are found good, before anything is
// changed: it makes the configuration of the next start name them. A host that does not
// write the group takes those disks only that reverse replication lacks.
func (g *Group) AddDisks(disks []DiskConfig, commit func() error) (err error) {
	g.tuner.mu.Lock()
	defer g.tuner.mu.Unlock()
	g.authority.step.Lock()
	defer g.authority.step.Unlock()
	var open []newDisk
	defer func() {
		for _, d := range open {
			if d.image != nil {
				err = errors.Join(err, d.image.Close())
			}
		}
	}()
	if err := g.vetImages(disks); err != nil {
		return err
	}
	id := g.authority.identity()
	for _, dc := range disks {
		if err := g.mayAdd(&id, dc.Name); err != nil {
			return err
		}
		if dc.captured() && g.copiesInCuts {
			open = append(open, newDisk{DiskConfig: dc, disk: id.add(redoubt.Disk{Name: dc.Name, Size: dc.CapturedSize})})
			continue
		}
		im, err := openImage(dc, false)
		if err != nil {
			return err
		}
		open = append(open, newDisk{DiskConfig: dc, image: im})
		if err := open[len(open)-1].identify(&id); err != nil {
			return err
		}
	}
	store, err := g.host.openStore()
	if err != nil {
		return err
	}
	if err := commit(); err != nil {
		return err
	}
	crashpoint.Here("source.add.configured")
	g.leaveTraces(disks, store, id.Journal.Start)
	for len(open) > 0 {
		d := open[0]
		var backing blockdev.Backing = d.image
		if d.image == nil {
			backing = g.kind.backing(d.disk)
		} else if err := g.interference.watch(d.disk.ID, d.image); err != nil {
			return err
		}
		if err := g.disks.Add(blockdev.Member{Disk: d.disk, Backing: backing}); err != nil {
			return err
		}
		open = open[1:]
		if err := g.serveAdded(d); err != nil {
			return err
		}
	}
	return nil
}

func (g *Group) mayAdd(id *identity, name string) error {
	refuse := func(err error, hint string) error {
		return &redoubt.Error{Op: "add disk", Object: name, Err: err, Hint: hint}
	}
	switch _, taken := id.disk(name); {
	case taken:
		return refuse(redoubt.ErrExists, "the group already has a disk of that name; choose another name")
	case len(id.Disks) >= maxDisks:
		return refuse(obstacle("the group already has the maximum of %d disks", maxDisks), "protect the disk in another group")
	case slices.ContainsFunc(id.Wanted, func(d redoubt.Disk) bool { return d.Name == name }):
		return nil
	case g.authority.Role().Mode != ModeWriter:
		return g.authority.onlyWriter("add disk", name, "if the failed-over group has this disk, run redoubt reverse first and then try again; otherwise add the disk after the group has failed back to this host")
	case g.failingOver():
		return refuse(obstacle("a failover of the group is in progress"), "wait for the failover to finish, or cancel it")
	}
	return redoubt.ValidName("disk name", name)
}

// failingOver reports whether this writer takes part in a planned failover.
func (g *Group) failingOver() bool {
	_, stopped := g.authority.stopped()
	w := g.contact.heard().welcome
	return stopped || w != nil && w.Job != nil
}

// identify looks at the image, and gives the disk its number in id.
func (d *newDisk) identify(id *identity) (err error) {
	d.disk = id.add(redoubt.Disk{Name: d.Name, Size: d.image.Size(), Sector: d.image.Sector()})
	if d.disk.Size > d.image.Size() {
		return &redoubt.Error{Op: "add disk", Object: d.Name, Err: redoubt.ErrInvalid, Hint: fmt.Sprintf("reverse replication needs an image of at least %d bytes for this disk", d.disk.Size)}
	}
	if d.mark, _, err = markImage(d.Path); err != nil {
		return err
	}
	return d.image.Resize(d.disk.Size)
}

// serveAdded makes a disk known that has its volume: to group.json, the secondary, and
// only then to clients.
func (g *Group) serveAdded(d newDisk) error {
	err := g.authority.changeIdentity(func(id *identity) {
		next := id.Next
		id.Next = d.disk.ID // the number that its volume has
		id.add(d.disk)
		id.Next = max(id.Next, next)
		id.Lingers = slices.DeleteFunc(slices.Clone(id.Lingers), func(name string) bool { return name == d.Name })
		images := map[redoubt.DiskID]imageMark{}
		maps.Copy(images, id.Images)
		if images[d.disk.ID] = d.mark; d.mark == (imageMark{}) {
			delete(images, d.disk.ID)
		}
		id.Images = images
	})
	if err != nil {
		return errors.Join(err, g.disks.Remove(context.Background(), d.disk.ID, func() error { return nil }))
	}
	crashpoint.Here("source.add.durable")
	if end := g.roster.endStream.Load(); end != nil {
		(*end)()
	}
	cfg := g.settings().GroupConfig
	cfg.Disks = append(slices.DeleteFunc(slices.Clone(cfg.Disks), func(k DiskConfig) bool { return k.Name == d.Name }), d.DiskConfig)
	g.enforce(cfg)
	v, _ := g.disks.Volume(d.Name)
	g.tenant().Changed()
	return errors.Join(g.bookmarks.freezer.SetOptions(g.bookmarks.hooks(&cfg)), g.exports.add(v))
}
