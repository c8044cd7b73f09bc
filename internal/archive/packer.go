package archive

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

const (
	// packSize is far below the 5 GB of a single PUT, so no upload has several parts.
	packSize        = 16 << 20
	parallelUploads = 3
)

// An openPack is a pack that is being filled.
type openPack struct {
	pack
	key  secret.Key
	data []byte
}

// A packer collects blobs in packs, uploads them in the background, and adds them to a pack table.
type packer struct {
	a      *Archive
	ctx    context.Context
	fail   context.CancelCauseFunc // ends ctx
	until  time.Time               // the end of the lock of new objects
	table  *store
	prefix string // of the names of new packs
	next   uint32 // the number of the next pack

	// Nodes have their own packs, so that a walk of the tree reads few ranges.
	chunks, nodes openPack

	uploads  errgroup.Group
	uploaded atomic.Uint64
	mu       sync.Mutex
	finished []pack // uploaded, but not yet in the table
}

func (a *Archive) packPrefix() string { return a.id + "/packs/" }

// groupPackPrefix lets an audit list the packs of one group without those of all others.
func (a *Archive) groupPackPrefix(group redoubt.GroupID) string {
	return a.packPrefix() + a.groupTag(group)[:4]
}

func (p *packer) newName() string { return p.prefix + randomHex(28) }

func (p *packer) add(to *openPack, data []byte) ref {
	if to.data == nil {
		name := p.newName()
		*to = openPack{pack{object: object{Name: name}, Number: p.next}, p.a.objectKey(name), []byte(header)}
		p.next++
	}
	off := len(to.data)
	if off > packSize/16 {
		to.data = slices.Grow(to.data, packSize+2*chunkBlocks*blockSize-off)
	}
	to.data = p.a.appendBlob(to.data, to.key, data)
	r := ref{to.Number, uint32(off), uint32(len(to.data) - off)}
	if len(to.data) >= packSize {
		p.upload(to)
	}
	return r
}

// upload starts the upload of a pack. A failure ends p.ctx.
func (p *packer) upload(open *openPack) {
	full := *open
	if *open = (openPack{}); full.data == nil {
		return
	}
	p.uploads.Go(func() (err error) {
		if full.object, err = p.a.bucket.put(p.ctx, full.Name, full.data, p.until); err != nil {
			p.fail(err)
			return err
		}
		full.Size, full.Sum = uint32(len(full.data)), p.a.packSum(full.data)
		p.uploaded.Add(uint64(full.Size))
		p.mu.Lock()
		defer p.mu.Unlock()
		p.finished = append(p.finished, full.pack)
		return nil
	})
}

// flush uploads all blobs, and adds their packs to the table.
func (p *packer) flush() error {
	p.upload(&p.chunks)
	p.upload(&p.nodes)
	if err := p.uploads.Wait(); err != nil {
		return err
	}
	packs, pages := p.finished, slices.Clone(p.table.pages)
	p.finished = nil
	slices.SortFunc(packs, func(a, b pack) int { return cmp.Compare(a.Number, b.Number) })
	// Merging pages of similar size keeps their number logarithmic, and rewrites each row rarely.
	for len(pages) > 0 {
		last := pages[len(pages)-1]
		if last.Count > len(packs) || last.Count+len(packs) > pagePacks {
			break
		}
		older, err := p.table.packs(p.ctx, last)
		if err != nil {
			return err
		}
		packs, pages = slices.Concat(older, packs), pages[:len(pages)-1]
	}
	var err error
	p.table.pages, err = p.appendPages(pages, packs)
	return err
}

// appendPages uploads rows of the pack table.
func (p *packer) appendPages(pages []page, packs []pack) ([]page, error) {
	for rows := range slices.Chunk(packs, pagePacks) {
		o, size, err := p.a.putJSON(p.ctx, p.newName(), rows, p.until)
		if err != nil {
			return nil, err
		}
		p.uploaded.Add(uint64(size))
		pages = append(pages, page{o, size, rows[0].Number, len(rows)})
	}
	return pages, nil
}
