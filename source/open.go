package source

import (
	"cmp"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/dropped"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// opening is a group that is being opened: what is found is compared with what group.json,
// the journal and the disks know of each other, and nothing is served before they agree.
type opening struct {
	*core
	authority *authority
	contact   *contact

	store    string            // ID of the folder of groups
	id       identity          // of group.json, and then as it is to be
	known    bool              // there was a group.json
	lingered []string          // disks that it said were removed and still configured
	images   []*blockdev.Image // of disks; nil for a captured one
	disks    []redoubt.Disk    // of the configuration, in its order
}

func (g *Group) opening() *opening {
	return &opening{core: g.core, authority: g.authority, contact: g.contact}
}

// openGroup opens a group and serves its disks. Nothing is shipped until it runs.
func openGroup(host *Config, cfg GroupConfig) (*Group, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.PollInterval = cmp.Or(cfg.PollInterval, time.Second)
	g := newGroup(host, cfg)
	if host.Tenant != nil {
		g.lodger = host.Tenant(cfg.Name, Premises{g})
	}
	if t, ok := g.lodger.(admitter); ok {
		if err := t.Admit(); err != nil {
			return nil, err
		}
	}
	o := g.opening()
	if err := g.open(o); err != nil {
		for _, im := range o.images {
			if im != nil {
				err = errors.Join(err, im.Close())
			}
		}
		closeErr := g.close()
		if !errors.Is(err, errRenumber) || closeErr != nil {
			return nil, errors.Join(err, closeErr)
		}
		if err := o.renumber(); err != nil {
			return nil, err
		}
		return openGroup(host, cfg)
	}
	g.tenant().Changed()
	return g, nil
}

func (g *Group) open(o *opening) (err error) {
	if err := vfs.MakeDir(vfs.OS, g.folder(), 2); err != nil {
		return err
	}
	if o.store, err = g.host.openStore(); err != nil {
		return err
	}
	if err := o.readIdentity(); err != nil {
		return err
	}
	lingers := o.id.Lingers
	if len(lingers) > 0 {
		g.complain("the configuration still lists disks that were removed from the group; they are not served", "disks", lingers, "hint", "remove the disks from the configuration and reload redoubtd; after that, you can add a disk back to protect it again")
	}
	if err := g.bookmarks.open(); err != nil { // first: what an earlier run has frozen is thawed
		return err
	}
	if err := o.openImages(); err != nil {
		return err
	}
	if err := o.checkLeftovers(); err != nil {
		return err
	}
	start, err := o.identify()
	if err != nil {
		return err
	}
	if err := o.fitImages(); err != nil {
		return err
	}
	if err := g.tuner.begin(); err != nil {
		return err
	}
	if err := g.openJournal(); err != nil {
		return err
	}
	if err := g.verify.load(); err != nil {
		return err
	}
	if err := g.interference.open(o); err != nil {
		return err
	}
	if err := g.guardImages(o); err != nil {
		return err
	}
	if err := o.checkImages(); err != nil {
		return err
	}
	if err := o.noteStart(start); err != nil {
		return err
	}
	if err := g.interference.begin(o.store, start); err != nil {
		return err
	}
	if err := g.openDisks(o); err != nil {
		return err
	}
	if err := g.prepareRenumbering(); err != nil {
		return err
	}
	if err := g.copy.open(); err != nil {
		return err
	}
	if err := g.roster.adds.load(); err != nil {
		return err
	}
	if err := g.verify.discardUnwatchedSums(); err != nil {
		return err
	}
	if err := g.exports.loadOpenPort(g.tuner.portAtStart); err != nil {
		return err
	}
	if err := g.exports.prepare(); err != nil {
		return err
	}
	if w := g.cfg.earlier; w != nil && !o.known && w.Writer != states.HostWriter(g.host.Name) {
		if err := g.fenced().enter(*w); err != nil {
			return err
		}
	}
	return g.exports.serve()
}

// readIdentity reads group.json, and takes out of the configuration what was removed.
func (o *opening) readIdentity() (err error) {
	if o.id, o.known, err = readIdentity(o.folder()); err != nil {
		return err
	}
	o.lingered = slices.Clone(o.id.Lingers)
	o.cfg.Disks = o.id.linger(o.cfg.Disks)
	return nil
}

// openImages opens the files and devices behind the disks.
func (o *opening) openImages() error {
	for _, d := range o.cfg.Disks {
		if d.captured() {
			o.images, o.disks = append(o.images, nil), append(o.disks, o.capturedDisk(d))
			continue
		}
		_, old := o.id.disk(d.Name)
		im, err := openImage(d, old)
		if err != nil {
			return err
		}
		o.images = append(o.images, im)
		o.disks = append(o.disks, redoubt.Disk{Name: d.Name, Size: im.Size(), Sector: im.Sector()})
	}
	return nil
}

// openImage opens the image of a disk. Only a new one must look raw, because later its clients may
// have written anything. And only a new one is refused for a writer without locks, because the
// clients of an old one depend on it.
func openImage(d DiskConfig, old bool) (*blockdev.Image, error) {
	if !old {
		if err := blockdev.CheckDeviceWriters(d.Path); err != nil {
			return nil, err
		}
	}
	im, err := blockdev.OpenImage(d.Path, 0)
	if err != nil || old || d.Raw {
		return im, err
	}
	if err := im.CheckRaw(); err != nil {
		return nil, errors.Join(err, im.Close())
	}
	return im, nil
}

// capturedDisk describes a disk of the machine, which may have grown since it was configured.
func (o *opening) capturedDisk(d DiskConfig) redoubt.Disk {
	known, _ := o.id.disk(d.Name)
	return redoubt.Disk{Name: d.Name, Size: max(d.CapturedSize, known.Size)}
}

// identify finds out whether these are the group's disks and journal, gives new disks
// their numbers, and returns the number of this start.
func (o *opening) identify() (start uint64, err error) {
	if err := o.checkDevices(); err != nil {
		return 0, err
	}
	start, until, err := o.recall()
	if err != nil {
		return 0, err
	}
	elsewhere := o.journalDir()
	if elsewhere == filepath.Join(o.folder(), "journal") {
		elsewhere = ""
	}
	noted := until == o.id.Journal && o.id.JournalDir == elsewhere
	o.id.Journal = until
	changed, err := o.id.settle(o.folder(), o.known, o.disks)
	if err != nil {
		return 0, err
	}
	o.id.JournalDir = elsewhere
	if w := o.cfg.earlier; w != nil && !o.known {
		o.numberAs(w)
	}
	return start, o.authority.identify(o.id, changed || !noted || !slices.Equal(o.lingered, o.id.Lingers))
}

// numberAs gives the disks of a group that is made again the numbers that they have at the
// secondary. Host.Vet has seen that they are the same.
func (o *opening) numberAs(w *ship.Welcome) {
	for i, there := range w.Disks {
		d := &o.disks[slices.IndexFunc(o.disks, func(d redoubt.Disk) bool { return d.Name == there.Name })]
		d.ID = there.ID
		o.id.Disks[i], o.id.Next = *d, max(o.id.Next, d.ID+1, w.NextDisk)
	}
}

// fitImages has each disk end where it was protected to.
func (o *opening) fitImages() error {
	for i, im := range o.images {
		if im == nil {
			continue
		}
		if have := im.Size(); have > o.disks[i].Size {
			o.complain("the image is larger than the protected disk; the extra space is not used", "disk", o.disks[i].Name, "image", have, "size", o.disks[i].Size, "hint", "run redoubt disk grow to use the extra space")
		}
		if err := im.Resize(o.disks[i].Size); err != nil {
			return err
		}
	}
	return nil
}

// openJournal opens the journal and reads from it which mode the group is in.
func (g *Group) openJournal() (err error) {
	if g.cfg.Lenient && g.cfg.Preallocate {
		g.host.reserving.Lock()
		defer g.host.reserving.Unlock()
		g.cfg.Preallocate = roomFor(g.journalDir(), g.cfg.JournalMax) == nil
	}
	g.enforce(g.cfg)
	g.dropped = dropped.NewTable(filepath.Join(g.folder(), "dropped"), g.log)
	g.journal, err = journal.Open(g.journalDir(), journal.Options{
		Now: g.now, Logger: g.log, MaxBytes: g.cfg.JournalMax, SegmentSize: g.cfg.SegmentSize, Preallocate: g.cfg.Preallocate,
		Create: true, Start: redoubt.Position{Epoch: 1}, BeforeTrim: g.dropped.BeforeTrim,
	})
	if err != nil {
		return g.explainCorruptJournal(err)
	}
	g.dropped.Attach(g.journal)
	if g.custody, err = ship.OpenCustody(g.journal); err != nil {
		return err
	}
	if err := g.contact.beginLife(); err != nil {
		return err
	}
	if err := g.authority.load(); err != nil {
		return err
	}
	if err := g.receipts.load(); err != nil {
		return err
	}
	if err := g.branches.sweep(); err != nil {
		return err
	}
	if g.authority.held().State == stateUnprotected {
		if err := g.untie(); err != nil { // a crash may have come before it
			return err
		}
	} else {
		cur, err := g.journal.Cursor(cursorName, 0)
		if err != nil {
			return err
		}
		g.cursor.Store(cur)
	}
	// A crash between the two steps of a takeover leaves the role ahead of the
	// journal; the role decides.
	if err := g.finishResync(); err != nil {
		return err
	}
	if r := g.authority.Role(); r.Mode == ModeWriter && g.journal.Epoch() < r.Epoch {
		return g.journal.SetEpoch(r.Epoch)
	}
	return nil
}

// openDisks puts the journal over the images, which are the disks' from then on.
func (g *Group) openDisks(o *opening) (err error) {
	members := make([]blockdev.Member, len(o.disks))
	for i := range o.disks {
		members[i] = blockdev.Member{Disk: o.disks[i], Backing: o.images[i]}
		if o.images[i] == nil {
			members[i].Backing = g.kind.backing(o.disks[i])
		}
	}
	if g.authority.Role().Mode == ModeReplica {
		if err := g.kind.openReplica(o); err != nil {
			return err
		}
	}
	o.images = nil // OpenGroup owns them, also when it fails
	// A writer with a lease waits for its first contact: while the host was down the
	// secondary may have taken over.
	g.authority.expire(g.cfg.Lease > 0)
	opts := blockdev.GroupOptions{Logger: g.log, Now: g.host.Now, MemoryLimit: g.cfg.MemoryLimit, FullWait: g.cfg.fullWait(), OnFull: g.journalFull.Ring, OnRecord: g.verify.digests.Note, ReadOnly: g.authority.mayWrite(), Gone: diskIDs(g.authority.identity().Gone)}
	if g.disks, err = blockdev.OpenGroup(g.journal, members, opts); err != nil {
		return g.explainCorruptJournal(err)
	}
	if err := g.growth.finish(); err != nil {
		return err
	}
	if gap, ok := g.journal.Gap(); ok && gap.Lost != nil {
		return g.journal.DirtyAll(o.disks)
	}
	return nil
}

// Check returns what would keep a group from being opened, as far as that can be
// seen without disturbing a daemon that has it open: disks, what group.json knows of
// them, and the journal. It changes nothing, and asks no secondary.
func (c *Config) Check(cfg GroupConfig) error {
	if err := cfg.validate(); err != nil {
		return err
	}
	host := &Config{DataDir: c.DataDir, DeviceTraces: c.DeviceTraces, Fstab: c.Fstab}
	host.Logger = slog.New(slog.DiscardHandler)
	o := newGroup(host, cfg).opening()
	var err error
	if o.store, err = readStore(host.storeDir()); err != nil {
		return err
	}
	if err := o.readIdentity(); err != nil {
		return err
	}
	for _, d := range o.cfg.Disks {
		if d.captured() {
			o.disks = append(o.disks, o.capturedDisk(d))
			continue
		}
		_, old := o.id.disk(d.Name)
		size, err := sizeOf(d, old)
		if err != nil {
			return err
		}
		o.disks = append(o.disks, redoubt.Disk{Name: d.Name, Size: size})
	}
	if err := o.checkDevices(); err != nil {
		return err
	}
	if _, _, err := o.recall(); err != nil {
		return err
	}
	_, err = o.id.settle(o.folder(), o.known, o.disks)
	return err
}

// sizeOf opens a disk that is new as the daemon would, and only looks at an old one:
// the daemon may have it open.
func sizeOf(d DiskConfig, old bool) (uint64, error) {
	if d.captured() {
		return d.CapturedSize, nil
	}
	if old {
		return blockdev.SizeOf(d.Path)
	}
	im, err := openImage(d, false)
	if err != nil {
		return 0, err
	}
	defer im.Close()
	return im.Size(), nil
}
