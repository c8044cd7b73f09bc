package thin

import (
	"cmp"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// fanOut is how many regions form the next larger one.
const fanOut = 32

// regionSize is the size of the smallest regions. The other sizes of compaction follow from it.
type regionSize uint64

// smallPack is the weight below which data is not worth a pack of its own.
func (r regionSize) smallPack() uint64 { return uint64(r) / fanOut }

// largePack leaves room below ship.MaxDeltaSize for the versions that are cut at a pack's edge.
func (r regionSize) largePack() uint64 { return min(uint64(r)*7/32, 28<<20) }

// around returns the smallest region that contains x.
func (r regionSize) around(x redoubt.Extent) redoubt.Extent {
	size := uint64(r)
	for x.Off/size != (x.End()-1)/size {
		size *= fanOut
	}
	return redoubt.Extent{Off: x.Off - x.Off%size, Len: size}
}

// output is the content of a new pack, sorted by offset.
type output struct {
	line     redoubt.Epoch
	versions []version
	neededBy redoubt.LSN
	lost     bool // the data of its versions cannot be read
}

// span returns the extent that contains all versions, which are sorted by offset.
func span(vs []version) redoubt.Extent {
	end := uint64(0)
	for i := range vs {
		end = max(end, vs[i].End())
	}
	return redoubt.Extent{Off: vs[0].Off, Len: end - vs[0].Off}
}

// describe returns what the catalog keeps of the pack, without its ordinal and Hides.
func (o *output) describe() catalog.Pack {
	first := &o.versions[0]
	p := catalog.Pack{Line: o.line, Disk: first.write.Disk, Extent: span(o.versions), First: first.write.LSN, Until: first.until,
		Weight: uint32(weigh(o.versions)), NeededBy: o.neededBy}
	for i := range o.versions {
		v := &o.versions[i]
		p.First, p.Last, p.HasData = min(p.First, v.write.LSN), max(p.Last, v.write.LSN), p.HasData || v.write.HasData()
		if p.Until != 0 {
			if p.Until = max(p.Until, v.until); v.until == 0 {
				p.Until = 0
			}
		}
	}
	return p
}

// build encodes the pack. The inputs must be loaded.
func (o *output) build(id redoubt.GroupID, comp *ship.Compressor) (*ship.Delta, error) {
	b := ship.NewPackBuilder(id, o.line, comp)
	for i := range o.versions {
		e, data, err := o.versions[i].content()
		if err == nil {
			err = b.Add(&e, o.versions[i].until, data)
		}
		if err != nil {
			return nil, err
		}
	}
	return b.Finish()
}

// layout decides which versions a job keeps, and in which packs. It does no I/O.
type layout struct {
	size  regionSize
	lines *lines
	out   []output
}

// weight returns that of all outputs.
func (l *layout) weight() (sum uint64) {
	for i := range l.out {
		sum += weigh(l.out[i].versions)
	}
	return sum
}

// arrange fills out. distribute moves all current data into smaller regions.
func (l *layout) arrange(inputs []*input, distribute bool) {
	type key struct {
		line redoubt.Epoch
		disk redoubt.DiskID
	}
	by := map[key][]version{}
	for _, in := range inputs {
		onTrunk := l.lines.onTrunk(in.line)
		for v := range in.versions() {
			k := key{in.line, v.write.Disk}
			if v.write.LSN <= onTrunk {
				if k.line = l.lines.trunk(); v.until > onTrunk {
					v.until = 0 // Only a branch has overwritten it.
				}
			}
			by[k] = append(by[k], v)
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(by), func(a, b key) int { return cmp.Or(cmp.Compare(a.line, b.line), cmp.Compare(a.disk, b.disk)) }) {
		vs := needed(by[k], l.lines.of(k.line))
		if k.line != l.lines.trunk() {
			l.fileByExpiry(k.line, vs)
			continue
		}
		old := slices.DeleteFunc(slices.Clone(vs), func(v version) bool { return v.until == 0 })
		if w := weigh(old); w >= min(l.size.smallPack(), weigh(vs)/8) {
			l.fileByExpiry(k.line, old)
			vs = slices.DeleteFunc(vs, func(v version) bool { return v.until != 0 })
		}
		l.place(vs, distribute)
	}
}

// place puts current versions into the smallest regions that get enough of them.
func (l *layout) place(vs []version, distribute bool) {
	if len(vs) == 0 {
		return
	}
	if r := l.size.around(span(vs)); r.Len > uint64(l.size) {
		distribute = distribute || weigh(vs) >= uint64(l.size)/2
		var rest []version
		for step := r.Len / fanOut; len(vs) > 0; {
			var share []version
			if share, vs = splitAt(vs, vs[0].Off-vs[0].Off%step+step); distribute || weigh(share) >= l.size.smallPack() {
				l.place(share, false)
			} else {
				rest = append(rest, share...)
			}
		}
		vs = rest
	}
	l.emit(output{line: l.lines.trunk(), versions: vs})
}

// fileByExpiry groups versions that only older points need, so that each pack expires at about one time.
func (l *layout) fileByExpiry(line redoubt.Epoch, vs []version) {
	type due struct {
		version
		last expiring
	}
	all := make([]due, len(vs))
	for i, v := range vs {
		all[i] = due{v, l.lines.of(line).last(v.write.LSN, v.until)}
	}
	slices.SortFunc(all, func(a, b due) int {
		return cmp.Or(cmp.Compare(a.last.at, b.last.at), cmp.Compare(a.last.lsn, b.last.lsn))
	})
	least := min(l.size.smallPack(), weigh(vs)/4)
	for len(all) > 0 {
		// A version waits for the others of its pack an eighth of the time that it has left.
		first := all[0].last.at
		wait := max((first-l.lines.now)/8, int64(l.lines.policy.Longest())/64)
		o, weight := output{line: line}, uint64(0)
		for ; len(all) > 0 && (weight < least || all[0].last.at-first <= wait); all = all[1:] {
			o.versions, o.neededBy, weight = append(o.versions, all[0].version), all[0].last.lsn, weight+all[0].weight()
		}
		sortByOffset(o.versions)
		l.emit(o)
	}
}

// emit adds the output, in equal parts if it is too large. The parts of a current one do not overlap.
func (l *layout) emit(o output) {
	for vs := o.versions; len(vs) > 0; {
		total := weigh(vs)
		share, n := total/(total/l.size.largePack()+1), 0
		for weight := uint64(0); n < len(vs) && weight < share; n++ {
			weight += vs[n].weight()
		}
		if o.neededBy == 0 && n < len(vs) && vs[n].Off > vs[0].Off {
			o.versions, vs = splitAt(vs, vs[n].Off)
		} else {
			o.versions, vs = vs[:n], vs[n:]
		}
		l.out = append(l.out, o)
	}
}
