package compare

import (
	"context"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Differ finds what the disks here hold otherwise than the server, at the
// newest that is stored there, for whoever ships it. What is written meanwhile
// may be found or not.
type Differ struct {
	Client *Client
	Group  redoubt.GroupID
	UUID   string
	Disks  Disks
	Rate   int64 // bytes a second that are read here at most; 0: no limit
	Urgent bool  // see Ask.Urgent

	l     *scanner
	at    redoubt.Position
	there []redoubt.Disk
}

// Open opens the newest content at the server, whole or not.
func (f *Differ) Open() error { return f.OpenAt(redoubt.Position{}) }

// OpenAt opens a recovery point instead, unless at is zero. redoubt.ErrNotFound: it is none.
func (f *Differ) OpenAt(at redoubt.Position) error {
	f.l = scanDisks(f.Disks, f.Rate)
	o, err := f.Client.Open(Ask{Group: f.Group, UUID: f.UUID, Slot: slotBase, At: at, Torn: at.IsZero(), Urgent: f.Urgent})
	f.at, f.there = o.At, o.Disks
	return err
}

// Opened returns the position and the disks that are open at the server.
func (f *Differ) Opened() (redoubt.Position, []redoubt.Disk) { return f.at, f.there }

// Smaller reports whether d is smaller in what was opened at the server.
func (f *Differ) Smaller(d redoubt.Disk) bool {
	return slices.ContainsFunc(f.there, func(k redoubt.Disk) bool { return k.ID == d.ID && k.Size < d.Size })
}

// Each calls fn for each window of the disk from the offset from on, with the
// blocks of it that differ, merged, and the offset up to which it is looked at. A
// window is no more than the rate allows in a second, so that what was found is
// shipped, and seen, meanwhile.
func (f *Differ) Each(ctx context.Context, d redoubt.Disk, from uint64, fn func(found []redoubt.Extent, upTo uint64) error) error {
	all, step := chunks(d.Size), uint64(WindowChunks)
	if f.Rate > 0 {
		step = min(step, max(1, uint64(f.Rate)/ChunkSize))
	}
	for c := from / ChunkSize; c < all; c += step {
		end := min(all, c+step)
		found, err := f.window(ctx, d, c, end)
		if err != nil {
			return err
		}
		if err := fn(found, min(d.Size, end*ChunkSize)); err != nil {
			return err
		}
	}
	return nil
}

func (f *Differ) window(ctx context.Context, d redoubt.Disk, from, to uint64) ([]redoubt.Extent, error) {
	sums, err := f.l.sumsOfBoth(ctx, f.Client, d, from, to)
	if err != nil {
		return nil, err
	}
	var todo []Suspect
	for _, s := range sums {
		if s.here != s.there {
			todo = append(todo, Suspect{Chunk: s.chunk, Mask: whole(d.Size, s.chunk), Tree: s.tree})
		}
	}
	masks, err := f.Client.Differ(slotBase, d.ID, todo)
	if err != nil {
		return nil, err
	}
	var out []redoubt.Extent
	for i, m := range masks {
		m.each(d, todo[i].Chunk, func(x DiskExtent) {
			if n := len(out); n > 0 && out[n-1].End() == x.Extent.Off {
				out[n-1].Len += x.Extent.Len
			} else {
				out = append(out, x.Extent)
			}
		})
	}
	return out, nil
}
