package catalog

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"unicode/utf8"
)

// Dump writes the catalog, one JSON object per line; path tells in the first
// where it was read from.
func (p *Snapshot) Dump(out *json.Encoder, path string) error {
	s := p.s
	err := out.Encode(map[string]any{"snapshot": path, "index": s.index, "cluster": s.cluster, "nodes": len(s.nodes), "groups": len(s.groups), "clients": len(s.clients)})
	for _, uuid := range slices.Sorted(maps.Keys(s.forgotten)) {
		err = errors.Join(err, out.Encode(map[string]any{"forgotten_uuid": uuid, "last_epoch": s.forgotten[uuid]}))
	}
	for _, id := range s.nodeIDs() {
		err = errors.Join(err, out.Encode(map[string]any{"node": s.nodes[id]}))
	}
	for _, d := range s.documents.sorted() {
		d = d.Redacted()
		line := map[string]any{"document": d.Kind, "name": d.Name, "version": d.Version}
		if utf8.Valid(d.Body) {
			line["body"] = string(d.Body)
		} else {
			line["body_base64"] = d.Body
		}
		err = errors.Join(err, out.Encode(line))
	}
	c := &Catalog{s: s, changed: make(chan struct{})}
	for _, plan := range c.RecoveryPlans() {
		err = errors.Join(err, out.Encode(map[string]any{"recovery_plan": plan}))
	}
	for _, r := range c.Runs("") {
		err = errors.Join(err, out.Encode(map[string]any{"run": r}))
	}
	for _, g := range c.Groups() {
		err = errors.Join(err, out.Encode(map[string]any{"group": g}))
		if r, ok := s.retain[g.ID]; ok {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "retention": r}))
		}
		if l, ok := s.locks.of[g.ID]; ok {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "lock": l, "lock_clock": s.locks.clock}))
		}
		for _, k := range s.checks[g.ID] {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "check": k}))
		}
		if js, ok := s.jobs[g.ID]; ok {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "jobs": js}))
		}
		if st, ok := s.stands[g.ID]; ok {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "standing": st}))
		}
		if list := s.resized[g.ID]; len(list) > 0 {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "disk_events": list}))
		}
		if sizes := s.sectors[g.ID]; len(sizes) > 0 {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "sectors": sizes}))
		}
		if gaps := s.gaps[g.ID]; len(gaps) > 0 {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "gaps": gaps}))
		}
		if cuts := s.cuts[g.ID]; len(cuts) > 0 {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "cuts": cuts}))
		}
		for _, b := range s.marks[g.ID] {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "bookmark": b}))
		}
		for _, f := range g.Lineage {
			for i := s.history(g.ID, f.Epoch).compacted; i < c.SegmentCount(g.ID, f.Epoch) && err == nil; i++ {
				err = out.Encode(map[string]any{"group_id": g.ID, "segment": c.Segments(g.ID, f.Epoch, i, 1)[0]})
			}
		}
		for _, p := range s.packsOf(g.ID).sorted() {
			err = errors.Join(err, out.Encode(map[string]any{"group_id": g.ID, "pack": p, "segment": c.Segments(g.ID, g.PackEpoch(), p.Ordinal, 1)[0]}))
		}
	}
	for id, set := range s.sets {
		err = errors.Join(err, out.Encode(map[string]any{"set_id": id.String(), "set": set}))
	}
	return err
}
