package compare

import "context"

// StoredStep is the result of StoreSums.
type StoredStep struct {
	Next Place  // where to continue, unless Done
	Done bool   // nothing follows, or nothing more can be found
	Data uint64 // the size of the chunks with data that the step has covered
}

// StoreSums hashes the blocks for which the image's Digests have no sums, in at most maxChunks chunks of
// data from a place on. The result is valid with an error too, and then skips a chunk, so that repeated calls end.
func StoreSums(ctx context.Context, im Image, from Place, maxChunks uint64) (StoredStep, error) {
	s := scanImage(im, true)
	for _, d := range im.Disks() {
		if d.ID > from.Disk {
			from = Place{Disk: d.ID}
		}
		if d.ID < from.Disk || from.Chunk >= chunks(d.Size) {
			continue
		}
		to, err := s.window(d, from.Chunk, chunks(d.Size), maxChunks)
		if err != nil {
			return StoredStep{Done: true}, err
		}
		step := StoredStep{Next: from}
		err = s.each(ctx, d, from.Chunk, to, func(c uint64, _ Sum, t *Tree) {
			if step.Next.Chunk = c + 1; t != zeroTree() {
				step.Data += ChunkSize
			}
		})
		if err != nil {
			step.Next.Chunk++
		}
		return step, err
	}
	return StoredStep{Done: true}, nil
}
