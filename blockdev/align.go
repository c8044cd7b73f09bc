package blockdev

import (
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Clients may write at any byte, but every record in the group's order covers
// whole sectors: the rest of a sector that is written in part is read and
// written with it, inside the order, so that nothing comes in between.

const sectorMask = redoubt.SectorSize - 1

func aligned(e redoubt.Extent) bool { return (e.Off|e.Len)&sectorMask == 0 }

// submitUnaligned puts a write (kind KindWrite, with p) or zeros over e.
func (v *Volume) submitUnaligned(ctx context.Context, kind redoubt.Kind, e redoubt.Extent, p []byte) error {
	v.disk.count.unaligned.Add(1)
	sectors := sectorReader{disk: v.disk}
	defer sectors.close()
	for {
		if err := v.submitWidened(ctx, kind, e, p, sectors.read); !errors.Is(err, errNotFetched) {
			return err
		}
		if err := sectors.fetch(ctx); err != nil {
			return err
		}
	}
}

func (v *Volume) submitWidened(ctx context.Context, kind redoubt.Kind, e redoubt.Extent, p []byte, read func([]byte, uint64) error) error {
	if kind == redoubt.KindWrite {
		ws, prepare := v.widen(nil, p, e.Off, read)
		return v.g.submit(submission{ctx: ctx, ws: ws, prepare: prepare})
	}
	// A partial sector at each end is data, what lies between is a range.
	var ws []redoubt.Write
	var edges []func([]redoubt.Write) error
	edge := func(n uint64) {
		var prepare func([]redoubt.Write) error
		ws, prepare = v.widen(ws, zeroPage[:n], e.Off, read)
		edges = append(edges, prepare)
		e.Off, e.Len = e.Off+n, e.Len-n
	}
	if head := -e.Off & sectorMask; head > 0 {
		edge(min(head, e.Len))
	}
	if whole := e.Len &^ sectorMask; whole > 0 {
		ws = append(ws, redoubt.Write{Disk: v.disk.info.ID, Kind: kind, Extent: redoubt.Extent{Off: e.Off, Len: whole}})
		e.Off, e.Len = e.Off+whole, e.Len-whole
	}
	if e.Len > 0 {
		edge(e.Len)
	}
	return v.g.submit(submission{ctx: ctx, ws: ws, prepare: func(ws []redoubt.Write) error {
		for _, prepare := range edges {
			if err := prepare(ws); err != nil {
				return err
			}
		}
		return nil
	}})
}

// widen appends writes that cover the sectors of p at off, and returns what
// completes them: it reads the rest of the first and last sector.
func (v *Volume) widen(ws []redoubt.Write, p []byte, off uint64, read func([]byte, uint64) error) ([]redoubt.Write, func([]redoubt.Write) error) {
	first := off &^ sectorMask
	last := (off + uint64(len(p)) + sectorMask) &^ sectorMask
	own, from := make([]byte, last-first), len(ws)
	ws = v.split(ws, own, first)
	to := len(ws)
	return ws, func(ws []redoubt.Write) error {
		for _, at := range []uint64{first, last - redoubt.SectorSize} {
			if at >= off && at+redoubt.SectorSize <= off+uint64(len(p)) {
				continue // p replaces all of this sector, which may be lost.
			}
			if err := read(own[at-first:at-first+redoubt.SectorSize], at); err != nil {
				return err
			}
		}
		copy(own[off-first:], p)
		for i := from; i < to; i++ {
			ws[i].CRC = redoubt.Checksum(ws[i].Data)
		}
		return nil
	}
}

var errNotFetched = errors.New("the sector must be fetched from another node")

// sectorReader reads sectors inside the group's order, where nothing may wait for another node.
// Such sectors are fetched beforehand, and are valid until they are overwritten.
type sectorReader struct {
	disk    *disk
	missing uint64 // the offset for which read has returned errNotFetched
	sectors []*fetchedSector
}

type fetchedSector struct {
	redoubt.Extent
	data        [redoubt.SectorSize]byte
	overwritten bool // set with disk.mu and Group.mu held
}

func (r *sectorReader) read(p []byte, off uint64) error {
	if r.disk.remote == nil {
		return r.disk.read(p, off)
	}
	for _, s := range r.sectors {
		if s.Off == off && !s.overwritten {
			copy(p, s.data[:])
			return nil
		}
	}
	fetches, err := r.disk.readLocal(p, off)
	if err == nil && len(fetches) > 0 {
		r.missing, err = off, errNotFetched
	}
	return err
}

// fetch gets the sector that read has missed.
func (r *sectorReader) fetch(ctx context.Context) error {
	d, s := r.disk, &fetchedSector{Extent: redoubt.Extent{Off: r.missing, Len: redoubt.SectorSize}}
	d.mu.Lock()
	d.fetched, r.sectors = append(d.fetched, s), append(r.sectors, s)
	d.mu.Unlock()
	return d.readRemote(ctx, s.data[:], s.Off)
}

func (r *sectorReader) close() {
	if d := r.disk; len(r.sectors) > 0 {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.fetched = slices.DeleteFunc(d.fetched, func(s *fetchedSector) bool { return slices.Contains(r.sectors, s) })
	}
}
