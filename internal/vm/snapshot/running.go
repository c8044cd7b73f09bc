package snapshot

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// changedBitmap is the name under which a view exports its changes.
const changedBitmap = "changed"

const scratchHint = "free some space there, or set libvirt.scratch_dir to a directory on a larger local file system"

var errEnded = fmt.Errorf("the snapshot has ended early: %w", redoubt.ErrUnavailable)

// runningCut is a cut of a running libvirt domain.
type runningCut struct {
	exportedCut
	m    *Machine
	lock *os.File

	stopWatch func()
	watching  sync.WaitGroup
}

func (m *Machine) cutRunning(ctx context.Context, d *domain, since string) (capture.Cut, error) {
	if err := m.giveWay(ctx, d); err != nil {
		return nil, err
	}
	if err := m.CheckSupported(ctx); err != nil {
		return nil, err
	}
	if err := m.loadBitmaps(ctx, d); err != nil {
		return nil, err
	}
	id, err := m.describe(ctx, d)
	if err != nil {
		return nil, err
	}
	id.Bitmap = rand.Text()[:12]
	c := &runningCut{m: m, exportedCut: m.newExportedCut(d, id, parseCutID(since))}
	c.record.AppArmor = readRules(m.o.UUID)
	track := d.nodes.removeBitmaps(c.since.Bitmap)
	for name, k := range d.disks {
		top, target := d.nodes.top(k), k.Target.Dev
		if top == nil || !trackable(k) {
			return nil, &redoubt.Error{Op: "take a snapshot of disk", Object: target, Err: errors.New("snapshot capture does not support this kind of disk"),
				Hint: "exclude disks that are shareable, encrypted by QEMU, passed through as a LUN, or served by vhost-user"}
		}
		disk := recordedDisk{Target: target, Node: top.Name, Size: top.Image.Size, Scratch: filepath.Join(m.o.ScratchDir, m.scratchName(id.Bitmap, target))}
		c.record.Disks = append(c.record.Disks, disk)
		c.views[name] = &runningView{cut: &c.exportedCut, disk: disk, opaque: k.Source.Network != nil, changes: m.findChanges(ctx, d, name, c.since, id)}
		if c.views[name].changes == nil && top.Driver == "qcow2" {
			if err := m.checkImagesLoaded(ctx); err != nil {
				return nil, err
			}
		}
		track = append(track, top.addBitmap(id.Bitmap, len(layersOf(k)), maxBits))
	}
	if c.lock, err = c.record.publish(); err != nil {
		return nil, err
	}
	var watch context.Context
	watch, c.stopWatch = context.WithCancel(context.Background())
	c.watching.Go(func() { c.watchBackups(watch, d.name) })
	if err := c.open(ctx, track); err != nil {
		if c.record.revoked() {
			err = errGivenUp
		}
		c.release()
		// A pause cancels ctx, and must not return before the job has ended.
		if libvirtDown := errors.Is(err, redoubt.ErrUnavailable) && ctx.Err() == nil; !libvirtDown {
			_ = m.awaitEnded(context.WithoutCancel(ctx)) // the next cut reports it
		}
		return nil, err
	}
	c.watching.Go(func() { c.watchGuard(watch) })
	return c, nil
}

// open takes the steps of the package comment, once the record exists.
func (c *runningCut) open(ctx context.Context, track []object) error {
	o := c.m.o
	if err := errors.Join(ensureGuard(ctx, o.RunDir), libvirt.AdmitToDir(o.Group, o.RunDir, c.record.dir)); err != nil {
		return err
	}
	crashpoint.Here("snapshot.recorded")
	files, err := c.reserve()
	if err != nil {
		return err
	}
	crashpoint.Here("snapshot.reserved")
	err = o.Libvirt.Session(ctx, "take a snapshot of VM", o.UUID, func(s *libvirt.Session) error {
		if err := transact(s, track); err != nil {
			return err
		}
		crashpoint.Here("snapshot.tracking")
		if err := cmp.Or(c.checkSizes(s), c.m.checkNoBackup(s)); err != nil {
			return err
		}
		if c.record.revoked() {
			return errEnded
		}
		c.time = time.Now()
		if err := s.BeginBackup(c.record.socket(), files); err != nil {
			return c.record.suggestRules(err)
		}
		crashpoint.Here("snapshot.begun")
		return c.export(s)
	})
	if err != nil {
		return err
	}
	crashpoint.Here("snapshot.exported")
	return c.connect(ctx)
}

// checkSizes fails if a disk no longer fits its scratch file. QEMU would refuse the backup job, and
// libvirt can crash while it undoes one. A resize during BeginBackup itself cannot be prevented.
func (c *runningCut) checkSizes(s *libvirt.Session) error {
	nodes, err := queryGraph(s)
	if err != nil {
		return err
	}
	for _, k := range c.record.Disks {
		if top := nodes.named(k.Node); top == nil || top.Image.Size != k.Size {
			return errDisksChanged
		}
	}
	return nil
}

// reserve creates the scratch files, and returns them by target.
func (c *runningCut) reserve() (map[string]string, error) {
	o, files := c.m.o, map[string]string{}
	if err := vm.MakePassable(o.ScratchDir); err != nil {
		return nil, err
	}
	for _, k := range c.record.Disks {
		if err := createScratch(k.Scratch, k.Size); err != nil {
			return nil, &redoubt.Error{Op: "reserve scratch space in", Object: o.ScratchDir, Err: err, Hint: scratchHint}
		}
		if err := libvirt.Admit(o.Group, o.ScratchDir, k.Scratch); err != nil {
			return nil, err
		}
		files[k.Target] = k.Scratch
	}
	return files, nil
}

// export adds an export for each disk whose changes are known.
func (c *runningCut) export(s *libvirt.Session) error {
	nodes, err := queryScratchNodes(s)
	if err != nil {
		return err
	}
	for _, v := range c.views {
		if nodes[v.disk.Scratch] == "" {
			return errDisksChanged
		}
		if err := v.exportChanges(s, nodes[v.disk.Scratch]); err != nil {
			return err
		}
	}
	// The ID of a job names its node, so this also shows that the bitmaps are on the top nodes.
	frozen, err := c.record.frozen(s)
	if err == nil && !frozen {
		return errDisksChanged
	}
	return err
}

var (
	errDisksChanged = busy("its disks were reconfigured while the snapshot began")
	errGivenUp      = busy("the snapshot was given up before it began")
)

// watchBackups revokes the cut as soon as virtnbdbackup is started for the domain.
func (c *runningCut) watchBackups(ctx context.Context, name string) {
	for uptime.Sleep(ctx, guardScan) == nil {
		if c.m.backups.running(name) && c.record.revoke() == nil {
			return
		}
	}
}

// watchGuard replaces a guard that has died, and closes yield when it is time.
func (c *runningCut) watchGuard(ctx context.Context) {
	for began := time.Now(); uptime.Sleep(ctx, guardScan) == nil; {
		failing := c.record.revoked() || ensureGuard(ctx, c.m.o.RunDir) != nil
		if (failing || time.Since(began) > yieldAfter) && !isClosed(c.yield) {
			close(c.yield)
		}
	}
}

// Check waits a while for libvirt to return, because an error costs a comparison of all disks.
func (c *runningCut) Check() error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	for !c.revokedIntact() {
		var frozen bool
		err := c.m.o.Libvirt.Session(ctx, "check the snapshot of VM", c.m.o.UUID, func(s *libvirt.Session) (err error) {
			frozen, err = c.record.frozen(s)
			return err
		})
		if frozen || c.revokedIntact() {
			return nil
		}
		if err == nil || noQEMU(err) {
			return busy("it has stopped, or another program has aborted Redoubt's snapshot")
		}
		if uptime.Sleep(ctx, endRetry) != nil {
			return err
		}
	}
	return nil
}

func (c *runningCut) revokedIntact() bool {
	st, err := c.lock.Stat()
	return err == nil && st.Mode().Perm() == intactMode
}

func (c *runningCut) Close() error {
	crashpoint.Here("snapshot.closing")
	c.release()
	crashpoint.Here("snapshot.released")
	if err := c.m.awaitEnded(context.Background()); !errors.Is(err, capture.ErrBusy) {
		return err
	}
	return nil // another job has begun, so this one has ended
}

// release leaves the cut to the guard.
func (c *runningCut) release() {
	c.stopWatch()
	c.watching.Wait()
	c.disconnect()
	c.lock.Close()
}
