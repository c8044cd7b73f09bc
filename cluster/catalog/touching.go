package catalog

import "github.com/redoubt-dr/redoubt"

// Touching returns the segments of the epoch that begin at the very time at which
// the one before them ends, as ranges of ordinals, rising. By that the target marks
// segments whose own times lie before: the writer's clock was set back.
func (c *Catalog) Touching(id redoubt.GroupID, e redoubt.Epoch) []Work {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.history(id, e).touching(e)
}

func (h *history) touching(e redoubt.Epoch) (out []Work) {
	end, begun := int64(0), false
	for i := range h.chunks {
		c := &h.chunks[i]
		for j := range c.recs {
			r := &c.recs[j]
			if r.hollow() {
				continue
			}
			at := h.base + uint64(i)*chunkLen + uint64(j)
			if c.starts != nil {
				at = h.base + uint64(i)*chunkLen + uint64(c.starts[j])
			}
			if begun && r.firstTime == end {
				to := at + 1
				if c.starts != nil {
					to = at + c.span(j)
				}
				if n := len(out); n > 0 && out[n-1].To >= at {
					out[n-1].To = to
				} else {
					out = append(out, Work{Epoch: e, From: at, To: to})
				}
			}
			end, begun = r.lastTime, true
		}
	}
	return out
}
