package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/digest"
	"github.com/redoubt-dr/redoubt/internal/disk/verifyschedule"
)

// Production is a writer, and is verified as a source is: once in each period, the chunks that clients
// have written are compared with the stored history. It reads the others from that history, or from a
// copy that is verified on every read. A pass also starts when the files are opened again, and when
// another program has had one of them open for writing.

const (
	// defaultVerifyEvery is the period until the group's source has told its own.
	defaultVerifyEvery = 7 * 24 * time.Hour
	// firstVerification bounds the wait after a failover.
	firstVerification = time.Hour
	// verifyPoll is how often production looks for a reason to start a pass.
	verifyPoll = 5 * time.Second
	// verifyBatch chunks are compared at a time.
	verifyBatch = 32
	// maxVerifyPause bounds the pause after a batch. A pass reads whole chunks, so after scattered
	// writes it has many more batches than the written bytes suggest.
	maxVerifyPause = 16 * time.Second
)

// verifyEvery returns the group's period of verification, or 0 if it has none.
func (p *production) verifyEvery() time.Duration {
	g, _ := p.node.o.Node.Catalog().Group(p.Group)
	if standing, _ := p.node.o.Store.Verified(&g); standing.Every != nil {
		return *standing.Every
	}
	return defaultVerifyEvery
}

// startVerifying watches the data files and verifies them until production ends.
func (p *production) startVerifying(monitor *blockdev.Monitor, pacer *verifyschedule.Pacer) {
	v := &verifier{p: p, pacer: pacer, first: true}
	for _, o := range p.overlays {
		files, _ := o.data.open()
		for _, f := range files {
			host, _ := vfs.HostFile(f) // An instance's files always have one.
			if w, err := monitor.WatchFile(host); err != nil {
				p.log.Warn("only the periodic verification will notice if another program writes to a production disk's file", "file", f.Name(), "err", err)
			} else {
				v.watches = append(v.watches, w)
			}
		}
	}
	if p.writtenBytes() == 0 { // otherwise the files were reopened, and a pass is due
		v.plan.Began, v.plan.Finished = time.Now(), time.Now()
	}
	p.wg.Go(func() {
		for wait := verifyPoll; uptime.Sleep(p.ctx, min(wait, verifyPoll)) == nil; {
			wait = v.step()
		}
		for _, w := range v.watches {
			w.Close()
		}
	})
}

func (in *Instance) writtenBytes() (n uint64) {
	for _, o := range in.overlays {
		n += o.bytesAt(written)
	}
	return n
}

// verifier runs the passes over one production's files. Only one goroutine uses it.
type verifier struct {
	p       *production
	watches []*blockdev.FileWatch
	pacer   *verifyschedule.Pacer

	plan     verifyschedule.State
	first    bool // no pass has begun yet
	touched  bool // by another program, since the last pass began
	failures int  // in a row
	pass     ownPass
}

// ownPass is the progress of a pass.
type ownPass struct {
	began time.Time
	disk  int    // index of the disk to continue with
	chunk uint64 // to continue at
}

// step compares one batch if a pass is due, and returns the time until there is more to do.
func (v *verifier) step() time.Duration {
	v.pollWatches()
	every, now := v.p.verifyEvery(), time.Now()
	if v.plan.Every = every; v.first {
		v.plan.Every = min(every, firstVerification)
	}
	wait, urgent := v.plan.Next(now)
	if wait > 0 {
		return wait
	}
	if !v.plan.UnderWay {
		v.pass, v.plan.UnderWay, v.first, v.touched = ownPass{began: now}, true, false, false
	}
	batch := v.pass.nextBatch(v.p.Instance)
	if len(batch) == 0 {
		v.p.damaged.Store(nil)
		v.p.suspect.Store(v.touched)
		v.plan, v.failures = verifyschedule.State{Began: v.pass.began, Finished: now, Urgent: v.touched}, 0
		return verifyPoll
	}
	if err := v.p.compareWithHistory(v.p.ctx, compare.Options{Only: batch}); err != nil {
		if v.p.ctx.Err() == nil {
			v.p.log.Warn("verification of the production disks failed", "err", err, "hint", redoubt.Hint(err))
		}
		v.failures++
		delay := verifyschedule.ProductionRetry.After(v.failures)
		v.plan = verifyschedule.State{Urgent: urgent, NotBefore: time.Now().Add(min(delay, cmp.Or(every, delay)))}
	} else if !urgent && len(batch) == verifyBatch {
		const cost = verifyBatch * compare.ChunkSize
		took, ended := time.Since(now), time.Now()
		allowed := verifyschedule.Allowance(every, cost/float64(cost+v.p.writtenBytes()), took)
		v.plan.NotBefore = ended.Add(v.pacer.Pause(ended, cost, took, min(allowed, maxVerifyPause)))
	}
	return 0
}

// pollWatches asks for an urgent pass if another program has had a file open for writing. An urgent
// pass that is under way is finished first, so that repeated writes cannot keep it from ending.
func (v *verifier) pollWatches() {
	touched := false
	for _, w := range v.watches {
		touched = w.Touched() || touched
	}
	if !touched {
		return
	}
	if !v.touched {
		v.p.log.Warn("another program may have written to the files of the production disks; verifying them", "dir", v.p.dir)
	}
	v.p.suspect.Store(true)
	v.touched, v.plan = true, verifyschedule.State{Urgent: true, UnderWay: v.plan.UnderWay && v.plan.Urgent}
}

// nextBatch returns the next chunks in which clients have written, or none at the end of the pass.
func (s *ownPass) nextBatch(in *Instance) (batch []compare.DiskExtent) {
	for ; s.disk < len(in.Disks); s.disk, s.chunk = s.disk+1, 0 {
		for _, c := range in.overlays[s.disk].ownChunks(s.chunk, verifyBatch) {
			batch = append(batch, compare.DiskExtent{Disk: in.Disks[s.disk].ID, Extent: redoubt.Extent{Off: c * compare.ChunkSize, Len: compare.ChunkSize}})
			s.chunk = c + 1
		}
		if len(batch) > 0 {
			break
		}
	}
	return batch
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
	disks := p.CurrentDisks()
	o.Group, o.UUID, o.Names, o.Common = p.Group, p.UUID, func() []redoubt.Disk { return disks }, true
	o.Disks, o.Writes, o.Digests, o.Stored = sparseDisks{p.disks, p.Instance}, writes, p.chunkSums(), true
	o.Rate, o.Now, o.CatchUp = proofRate, p.node.o.Now, proofCatchUp
	part, err := compare.VerifyPart(ctx, c, o, compare.Place{}, 0)
	all := uint64(0)
	for _, d := range disks {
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
	c := compare.NewDirectClient(ctx, p.node.o.Store.Comparisons(), p.source())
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

// productionSums are the stored sums of production's disks. Those of the point under the overlays
// stand in for what production has not written.
type productionSums struct {
	compare.LeafDigests // of the chunks that were read from production
	p                   *production
}

func (p *production) chunkSums() compare.Digests {
	return productionSums{p.digests.Over(p.baseLeaves), p}
}

// baseSums must be called after asking an overlay what was written, because blocks may be released meanwhile.
func (p *production) baseSums() digest.Memo {
	return p.node.o.Store.Digests(p.Group, p.view.Load()).(digest.Memo)
}

// Sum implements compare.Digests.
func (s productionSums) Sum(d redoubt.Disk, chunk uint64) (compare.Sum, bool) {
	if sum, ok := s.LeafDigests.Sum(d, chunk); ok || s.p.digests.Written(d.ID, chunk) {
		return sum, ok
	}
	if own := s.p.overlay(d.ID).writtenIn(chunk); own.Empty() {
		return s.p.baseSums().Sum(d, chunk)
	}
	return compare.Sum{}, false
}

func (p *production) baseLeaves(d redoubt.Disk, chunk uint64) compare.Leaves {
	own := p.overlay(d.ID).writtenIn(chunk)
	l := p.baseSums().Leaves(d, chunk)
	l.Known.Remove(own)
	return l
}

// writtenIn returns the written blocks of a chunk.
func (o *Overlay) writtenIn(chunk uint64) (m compare.Mask) {
	all := blocksOf(chunk*compare.ChunkSize, compare.ChunkSize)
	for r, ok := o.find(written, all); ok; r, ok = o.find(written, blockRun{r.end, all.end}) {
		m.Add(chunk, redoubt.Extent{Off: r.first * overlayBlock, Len: (r.end - r.first) * overlayBlock})
	}
	return m
}
