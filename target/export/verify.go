package export

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Production is a writer, and is verified as a source is: once in each period, the chunks that clients
// have written are compared with the stored history. It reads the others from that history, or from a
// copy that is verified on every read. A pass also starts when the files are opened again, and when
// another program has had one of them open for writing.

const (
	// defaultVerifyEvery is the period until the group's source has told its own.
	defaultVerifyEvery = 7 * 24 * time.Hour
	// firstVerification bounds the wait after a failover, and after a pass that failed.
	firstVerification = time.Hour
	// verifyPoll is how often production looks for a reason to start a pass.
	verifyPoll = 5 * time.Second
	// verifyBatch chunks are compared at a time, with a pause of at most verifyPause after them.
	verifyBatch = 32
	verifyPause = 16 * time.Second
)

// verifyEvery returns the group's period of verification, or 0 if it has none.
func (p *production) verifyEvery() time.Duration {
	g, _ := p.m.o.Node.Catalog().Group(p.Group)
	if standing, _ := p.m.o.Store.Verified(&g); standing.Every != nil {
		return *standing.Every
	}
	return defaultVerifyEvery
}

// fileWatches are the watches on production's data files.
type fileWatches struct {
	all     []*blockdev.FileWatch
	touched bool // by another program, since the last pass began
}

// poll updates touched and returns it.
func (ws *fileWatches) poll() bool {
	for _, w := range ws.all {
		ws.touched = w.Touched() || ws.touched
	}
	return ws.touched
}

// startVerifying watches the data files and verifies them until production ends.
func (p *production) startVerifying() {
	files, reopened := &fileWatches{}, false
	for _, o := range p.overlays {
		reopened = reopened || o.bytesAt(written) > 0
		for _, f := range o.data.files {
			if w, err := p.m.monitor.WatchFile(f); err != nil {
				p.log.Warn("only the periodic verification will notice if another program writes to a production disk's file", "file", f.Name(), "err", err)
			} else {
				files.all = append(files.all, w)
			}
		}
	}
	p.wg.Go(func() {
		p.keepVerified(files, reopened)
		for _, w := range files.all {
			w.Close()
		}
	})
}

// keepVerified runs a paced pass in each period, and one at full speed when the files were touched.
func (p *production) keepVerified(files *fileWatches, reopened bool) {
	began, limit, urgent := time.Now(), firstVerification, false
	if reopened {
		limit = 0
	}
	retry := backoff.Delay{Min: 2 * verifyPoll, Max: firstVerification}
	for uptime.Sleep(p.ctx, verifyPoll) == nil {
		if files.poll() {
			p.log.Warn("another program may have written to the files of the production disks; verifying them", "dir", p.dir)
			files.touched, urgent, limit = false, true, 0
		}
		every := p.verifyEvery()
		due, within := every > 0 && time.Since(began) >= min(every, limit), every/2
		if urgent {
			due, within = due || time.Since(began) >= limit, 0
		}
		if !due {
			continue
		}
		began, limit = time.Now(), every
		if err := p.verifyOwnChunks(within, files); err == nil {
			urgent = false
			retry.Reset()
		} else if p.ctx.Err() == nil {
			p.log.Warn("verification of the production disks failed", "err", err, "hint", redoubt.Hint(err))
			limit = retry.Next()
		}
	}
}

// verifyOwnChunks compares the chunks in production's files, spread over at most the given time.
// It stops pausing once the files were touched.
func (p *production) verifyOwnChunks(within time.Duration, files *fileWatches) error {
	batches := time.Duration(1)
	for _, o := range p.overlays {
		batches += time.Duration(o.bytesAt(written) / (verifyBatch * compare.ChunkSize))
	}
	for i, d := range p.Disks {
		for from := uint64(0); ; {
			var batch []compare.DiskExtent
			for _, c := range p.overlays[i].ownChunks(from, verifyBatch) {
				batch, from = append(batch, compare.DiskExtent{Disk: d.ID, Extent: redoubt.Extent{Off: c * compare.ChunkSize, Len: compare.ChunkSize}}), c+1
			}
			if len(batch) == 0 {
				break
			}
			if err := p.compareWithHistory(p.ctx, compare.Options{Only: batch}); err != nil {
				return err
			}
			if len(batch) == verifyBatch && !files.poll() && uptime.Sleep(p.ctx, min(verifyPause, within/batches)) != nil {
				return p.ctx.Err()
			}
		}
	}
	p.damaged.Store(nil)
	return nil
}

// ownChunks returns the first n chunks, at or after from, in which a client has written a block.
func (o *Overlay) ownChunks(from uint64, n int) (chunks []uint64) {
	const blocksPerChunk = compare.ChunkSize / overlayBlock
	for ; len(chunks) < n; from++ {
		r, ok := o.find(written, blockRun{from * blocksPerChunk, allocMaxBlock})
		if !ok {
			break
		}
		from = r.first / blocksPerChunk
		chunks = append(chunks, from)
	}
	return chunks
}

// verify compares production with the other side of c. It adds to o what names production.
func (p *production) verify(ctx context.Context, c *compare.Client, o compare.Options) (compare.Part, error) {
	writes := p.digests.Watch(p.journal)
	defer writes.Close()
	if o.Only == nil { // sparseDisks and chunkSums ask the overlays what was written
		if err := p.disks.Drain(ctx); err != nil {
			return compare.Part{}, err
		}
	}
	o.Group, o.UUID, o.Names, o.Common = p.Group, p.UUID, func() []redoubt.Disk { return p.Disks }, true
	o.Disks, o.Writes, o.Digests, o.Stored = sparseDisks{p.disks, p.Instance}, writes, p.chunkSums(), true
	o.Rate, o.Now, o.CatchUp = proofRate, p.m.o.Now, maxProofRetry
	part, err := compare.VerifyPart(ctx, c, o, compare.Place{}, 0)
	all := uint64(0)
	for _, d := range p.Disks {
		all += (d.Size + compare.LeafSize - 1) / compare.LeafSize
	}
	switch {
	case err != nil:
	case part.Blocks != all:
		err = &redoubt.Error{Op: "compare the disks of group", Object: string(p.Group), Err: fmt.Errorf("one of the production disks is missing or smaller in the copy being verified: %w", redoubt.ErrState)}
	case part.Behind && part.Differing == 0:
		err = &redoubt.Error{Op: "compare the disks of group", Object: string(p.Group), Err: fmt.Errorf("the copy being verified lags too far behind the writes to the production disks: %w", redoubt.ErrUnavailable),
			Hint: "the comparison is retried automatically; fewer writes or a faster network link help it finish"}
	}
	return part, err
}

// compareWithHistory compares production with its newest recovery point. A difference is an
// error, and a fault of production until a comparison of everything finds none.
func (p *production) compareWithHistory(ctx context.Context, o compare.Options) error {
	c := compare.NewDirectClient(ctx, p.m.o.Store.Comparisons(), p.source())
	defer c.Close()
	found, err := p.verify(ctx, c, o)
	if err == nil && found.Differing > 0 {
		err = &redoubt.Error{Op: "compare the production disks with recovery point", Object: found.At.String(),
			Err: fmt.Errorf("%d blocks of 4 KiB differ: %w", found.Differing, ErrProductionDiffers),
			Hint: "check the storage of " + p.dir + ". The production disks stored there may be damaged, but the recovery points still have what the clients wrote. To get that data back on the host, run redoubt reverse " + string(p.Group) +
				", redoubt failback " + string(p.Group) + " --unproven, and then redoubt repair " + string(p.Group) + " if the host's disks differ"}
	}
	if errors.Is(err, ErrProductionDiffers) {
		p.damaged.Store(&err)
	} else if err == nil && o.Only == nil {
		p.damaged.Store(nil)
	}
	return err
}

// productionSums are the stored sums of production's disks.
type productionSums struct {
	compare.Digests                 // of the chunks that were read from production
	base            compare.Digests // of the point under the overlays
	in              *Instance
}

func (p *production) chunkSums() compare.Digests {
	return productionSums{p.digests.Since(0), p.m.o.Store.Digests(p.Group, p.view), p.Instance}
}

// Sum uses the sum of the underlying point for a chunk that production reads from that point.
func (s productionSums) Sum(d redoubt.Disk, chunk uint64) (compare.Sum, bool) {
	if sum, ok := s.Digests.Sum(d, chunk); ok || s.in.digests.Written(d.ID, chunk) {
		return sum, ok
	}
	off := chunk * compare.ChunkSize
	size := min(compare.ChunkSize, d.Size-off)
	for i, k := range s.in.Disks {
		if k.ID != d.ID {
			continue
		}
		if !s.in.overlays[i].hasWritten(off, size) {
			return s.base.Sum(d, chunk)
		}
	}
	return compare.Sum{}, false
}
