package digest

// bitmap is a set of chunks that grows as needed, to 128 KiB for each TiB of a disk.
type bitmap []byte

func (b *bitmap) setRange(from, to uint64) {
	if need := int((to + 7) / 8); need > len(*b) {
		*b = append(*b, make([]byte, need-len(*b))...)
	}
	for c := from; c < to; {
		if c%8 == 0 && to-c >= 8 {
			(*b)[c/8] = 0xff
			c += 8
		} else {
			(*b)[c/8] |= 1 << (c % 8)
			c++
		}
	}
}

func (b bitmap) has(c uint64) bool { return c/8 < uint64(len(b)) && b[c/8]&(1<<(c%8)) != 0 }

// take removes c from the set and reports whether it was there.
func (b bitmap) take(c uint64) bool {
	had := b.has(c)
	if had {
		b[c/8] &^= 1 << (c % 8)
	}
	return had
}
