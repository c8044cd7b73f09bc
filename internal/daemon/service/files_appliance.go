package service

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs/appliance"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// needsAppliance reports whether a format is read with libguestfs. ext4 is, but only inside LVM.
func needsAppliance(format string) bool { return format != "ext4" && appliance.Reads(format) }

func (p *openPoint) applianceRoot(volume, format string, acquire func() error) (guestfs.Node, error) {
	if err := appliance.Check(format); err != nil {
		return nil, err
	}
	if err := acquire(); err != nil {
		return nil, err
	}
	for {
		second, cancel := context.WithTimeout(p.ctx, time.Second)
		err := p.appliance.Wait(second)
		starting := err != nil && second.Err() != nil && p.ctx.Err() == nil
		cancel()
		if err == nil {
			break
		}
		if !starting {
			return nil, err
		}
		if p.starting == nil {
			continue
		}
		if err := p.starting(p.appliance.Phase()); err != nil {
			return nil, err
		}
	}
	if format == "NTFS" {
		p.warnings = append(p.warnings, "the log of NTFS is not replayed, so files that were changing at this time may be missing or outdated")
	}
	return p.appliance.Root(p.ctx, volume)
}

// sharedAppliance acquires the appliance that stays open for further requests about this point.
func (p *openPoint) sharedAppliance() (err error) {
	if p.archived != nil {
		p.appliance, err = p.appliances.Acquire("archived", p.reopen)
		return err
	}
	g, err := p.target.Store.History().Group(p.group)
	if err != nil {
		return err
	}
	// The UUID changes if a group is forgotten and its name is used again.
	p.appliance, err = p.appliances.Acquire(fmt.Sprintf("%s %s %s %s", g.ID, g.UUID, p.view.Position(), p.branch), p.reopen)
	return err
}

func (p *openPoint) releaseAppliance() {
	if p.appliance != nil {
		p.appliance.Release()
		p.appliance = nil
	}
}

// reopen opens the point again for an appliance, which outlives the request.
func (p *openPoint) reopen(ctx context.Context) (_ appliance.Point, err error) {
	ctx, _ = cluster.ReadOnly(ctx)
	var v PointDisks
	if p.archived != nil {
		v = p.archived.Open(ctx)
	} else if p.branch != "" {
		if v, err = p.openBranch(ctx); err != nil {
			return appliance.Point{}, err
		}
	} else if v, err = p.target.Store.View(ctx, p.group, p.view.Position()); err != nil {
		return appliance.Point{}, err
	}
	own := &openPoint{ctx: ctx, view: v}
	stop := context.AfterFunc(ctx, func() { _ = v.Close() }) // this ends reads that are waiting for other nodes
	out := appliance.Point{Close: func() { stop(); _ = v.Close() }}
	for _, d := range v.Disks() {
		if d.Name == vm.DefinitionDisk {
			continue
		}
		// An unreadable disk must not hide the others. A request for it has met the error in lookup.
		all, _ := own.volumes(d)
		for _, volume := range all {
			if format, _ := volume.Format(); needsAppliance(format) {
				out.Volumes = append(out.Volumes, appliance.Volume{Name: volumeName(d.Name, volume), SectionReader: volume.SectionReader})
			}
		}
	}
	return out, nil
}
