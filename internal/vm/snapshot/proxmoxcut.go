package snapshot

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// cutGap is the time between two cuts, in which a program that waits for the VM's lock gets it.
const cutGap = 200 * time.Millisecond

// proxmoxCut is the daemon's side of a holder. It has no views if the VM is off.
type proxmoxCut struct {
	exportedCut
	p     *Proxmox
	stdin io.Closer // of the holder; nil until it is started
}

// Cut implements capture.Machine.
func (p *Proxmox) Cut(ctx context.Context, since string, disks []string) (capture.Cut, error) {
	cut, err := p.cut(ctx, parseCutID(since), disks)
	return p.unlessThawed(cut, asBusy(err))
}

func (p *Proxmox) cut(ctx context.Context, since cutID, disks []string) (capture.Cut, error) {
	if err := cmp.Or(p.awaitEnded(ctx), uptime.Sleep(ctx, cutGap-time.Since(p.released))); err != nil {
		return nil, err
	}
	d, err := p.inspect(ctx, disks)
	if err != nil {
		return nil, err
	}
	if len(d.disks) == 0 {
		return p.cutStopped(ctx, d, since)
	}
	if err := cmp.Or(checkNoOperation(p.conn, d.name), p.conn.Check(ctx)); err != nil {
		return nil, err
	}
	c := &proxmoxCut{p: p, exportedCut: p.newExportedCut(d, cutID{Bitmap: rand.Text()[:12], Run: runOf(d)}, since)}
	c.record.Proxmox.Run = d.run
	open := c.openRunning
	if d.activity == libvirt.Inactive {
		open = c.openStopped
	}
	cut, err := open(ctx, d)
	if err != nil {
		_ = c.Close() // the next cut reports it
	}
	return cut, err
}

func (c *proxmoxCut) openRunning(ctx context.Context, d *domain) (capture.Cut, error) {
	c.record.Proxmox.Since, c.record.Proxmox.ScratchDir = c.p.trustedBitmap(d, c.since), c.p.o.ScratchDir
	for _, name := range slices.Sorted(maps.Keys(d.disks)) {
		c.record.Disks = append(c.record.Disks, recordedDisk{Target: name})
	}
	a, err := c.startHolder(ctx)
	if err != nil {
		return nil, err
	}
	c.time = a.Time
	for name, k := range a.Disks {
		c.views[name] = k.view(&c.exportedCut, name)
	}
	if err := c.connect(ctx); c.record.revoked() {
		return nil, errGivenUp
	} else if err != nil {
		return nil, err
	}
	return c, nil
}

func (c *proxmoxCut) openStopped(ctx context.Context, d *domain) (capture.Cut, error) {
	if _, err := c.startHolder(ctx); err != nil {
		return nil, err
	}
	d, err := c.p.inspectStopped(ctx, slices.Collect(maps.Keys(d.disks))) // as it is under the lock
	if err != nil {
		return nil, err
	}
	stopped, err := c.p.cutStopped(ctx, d, c.since)
	if err != nil {
		return nil, err
	}
	return heldStoppedCut{stopped.(*stoppedCut), c}, nil
}

// startHolder publishes the record, and returns the result of a new holder. The caller must call Close.
func (c *proxmoxCut) startHolder(ctx context.Context) (holderResult, error) {
	lock, err := c.record.publish()
	if err != nil {
		return holderResult{}, err
	}
	cmd := selfCommand(HolderFlag, c.record.path())
	cmd.ExtraFiles = append(cmd.ExtraFiles, lock) // the record stays locked for as long as the holder lives
	var stdout io.Reader
	if err = ensureGuard(ctx, c.p.o.RunDir); err == nil {
		c.stdin, err = cmd.StdinPipe()
	}
	if err == nil {
		stdout, err = cmd.StdoutPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	lock.Close()
	if err != nil {
		return holderResult{}, errors.Join(err, c.record.remove())
	}
	var a holderResult
	answered := make(chan error, 1)
	go func() {
		answered <- json.NewDecoder(stdout).Decode(&a)
		_, _ = io.Copy(io.Discard, stdout)
		close(c.yield)
		_ = cmd.Wait() // the guard ends the cut of a holder that fails
	}()
	select {
	case <-ctx.Done():
		return holderResult{}, context.Cause(ctx)
	case err := <-answered:
		if err != nil {
			return holderResult{}, fmt.Errorf("the process that takes the snapshot has died: %w", redoubt.ErrUnavailable)
		}
		return a, a.err()
	}
}

// Check has nothing to find: a read fails unless QEMU has preserved the view until its end.
func (c *proxmoxCut) Check() error { return nil }

func (c *proxmoxCut) Close() error {
	if c.disconnect(); c.stdin != nil {
		c.stdin.Close()
	}
	err := c.p.awaitEnded(context.Background())
	c.p.released = time.Now()
	return err
}

// heldStoppedCut is a cut of a Proxmox VM that is off. Its holder makes a start or a migration wait
// until the volumes are closed.
type heldStoppedCut struct {
	*stoppedCut
	holder *proxmoxCut
}

func (c heldStoppedCut) Yield() <-chan struct{} { return c.holder.yield }
func (c heldStoppedCut) Close() error           { return errors.Join(c.stoppedCut.Close(), c.holder.Close()) }
