package blockdev

import (
	"context"

	"github.com/redoubt-dr/redoubt"
)

// WriteIf journals a write as a client would, unless allowed returns an error. No other write
// comes between that answer and this write. allowed must not use the group, and data, at most
// redoubt.MaxWriteData bytes, must not change afterwards.
func (g *Group) WriteIf(ctx context.Context, d redoubt.DiskID, data []byte, off uint64, allowed func() error) error {
	ws := []redoubt.Write{{Disk: d, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: off, Len: uint64(len(data))}, Data: data, CRC: redoubt.Checksum(data)}}
	if err := g.check(&ws[0], len(data)); err != nil {
		return err
	}
	return g.submit(submission{ws: ws, ctx: ctx, prepare: func([]redoubt.Write) error { return allowed() }})
}

// TrimIf is like WriteIf, but makes a range of any length read as zeros.
func (g *Group) TrimIf(ctx context.Context, d redoubt.DiskID, e redoubt.Extent, allowed func() error) error {
	ws := []redoubt.Write{{Disk: d, Kind: redoubt.KindTrim, Extent: e}}
	if err := g.check(&ws[0], 0); err != nil {
		return err
	}
	return g.submit(submission{ws: ws, ctx: ctx, prepare: func([]redoubt.Write) error { return allowed() }})
}
