package home

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// This file decides which writes belong to an overlay span (see timeline.OverlayMark), and
// overlaywatch.go puts the marks into the group's history. Three signals start a span:
//
//   - A poll of the domain finds a protected disk below an overlay. libvirt has no event for that.
//   - libvirt reports a block commit. This catches a snapshot that is merged between two polls.
//   - The first poll of a new connection finds that libvirt has opened images since the last one.
//     This covers the time in which events were missed, while this daemon or libvirt restarted.
//
// All of them come late, so a span starts at the last write that is known to be consistent. A
// write is known to be consistent once two later polls have found no overlay: after only one, the
// event of a quick merge could still be on its way. The span ends at the first poll that finds
// every disk without its overlay again.
//
// Only a pivot proves that a merge was completed, and a pivot happens within one run of the domain.
// A disk that loses its overlay in any other way, such as by a new definition after an interrupted
// merge, keeps the span open until the operator accepts it or a failback replaces its content.

const overlayStateVersion = 1

// overlayState is what the host knows about overlays after a crash. See docs/internals/formats/machine.md.
type overlayState struct {
	Version    int           `json:"version"`
	Epoch      redoubt.Epoch `json:"epoch"`
	Consistent checkpoint    `json:"consistent"`

	// The newest span, if InSpan is set. It is kept until the secondary has its closing mark.
	InSpan  bool        `json:"in_span,omitempty"`
	After   redoubt.LSN `json:"after,omitempty"`
	Until   redoubt.LSN `json:"until,omitempty"`   // 0: it is open
	Targets []string    `json:"targets,omitempty"` // the disks that were seen with an overlay
	Marked  redoubt.LSN `json:"marked,omitempty"`  // the bookmark for After and Until; 0: it is due

	Run      int32    `json:"run,omitempty"`      // of the last poll that found Targets
	Unmerged []string `json:"unmerged,omitempty"` // the disks that lost their overlay without a pivot
	Replaced bool     `json:"replaced,omitempty"` // a failback replaced the disks, and no overlay has run on them
}

// checkpoint is a write after which a poll found no overlay.
type checkpoint struct {
	LSN    redoubt.LSN `json:"lsn"`
	Run    int32       `json:"run"`
	Layers uint64      `json:"layers"`
}

func decodeOverlayState(b []byte) (s overlayState, err error) {
	switch {
	case len(b) > 0 && json.Unmarshal(b, &s) != nil:
		err = redoubt.ErrCorrupt
	case s.Version > overlayStateVersion:
		err = redoubt.ErrVersion
	default:
		s.Version = overlayStateVersion
		return s, nil
	}
	return overlayState{}, fmt.Errorf("cannot read the journal's record of the VM's external snapshots: %w", err)
}

func (s *overlayState) mark() timeline.OverlayMark {
	return timeline.OverlayMark{After: s.After, Until: s.Until}
}

// poll is one look at the domain.
type poll struct {
	libvirt.Storage
	epoch         redoubt.Fork
	before, after redoubt.LSN // the group's last write before and after libvirt was asked
	committed     bool        // a block commit was reported since the last poll
	first         bool        // events may have been missed since the last poll
	accepted      bool        // the operator has accepted the unmerged disks
}

// overlayTracker turns polls into spans.
type overlayTracker struct {
	overlayState
	socket    string                  // that serves the group's disks
	candidate *checkpoint             // of the last poll, if that found no overlay
	previous  []libvirtxml.DomainDisk // of the last poll, or from before a switch that has not run yet
}

// observe updates the state with a poll, and reports whether the span has changed.
func (t *overlayTracker) observe(p poll) bool {
	was := t.overlayState
	if t.Epoch != p.epoch.Epoch {
		t.beginEpoch(p)
	}
	last := t.Consistent
	openedImages := p.Run == last.Run && last.Layers != 0 && p.Layers > last.Layers
	missed := p.first && openedImages && p.after > last.LSN
	away := t.divertedDisks(p.Disks)
	t.noteUnmerged(p, away)
	unsettled := len(away) > 0 || len(t.Unmerged) > 0
	if unsettled || p.committed || missed {
		t.open(away)
		t.Run = p.Run
	} else if t.candidate != nil && !p.first {
		t.Consistent = *t.candidate
	}
	if t.candidate = nil; !unsettled {
		t.candidate = &checkpoint{p.before, p.Run, p.Layers}
		if t.InSpan && t.Until == 0 {
			t.Until, t.Targets, t.Marked = p.after+1, nil, 0
		}
	}
	was.Consistent = t.Consistent // it changes with every write, and has its own schedule for saving
	return !reflect.DeepEqual(was, t.overlayState)
}

// noteUnmerged records the disks that have lost their overlay since the last poll without a pivot,
// or that the running domain has left for a copy.
func (t *overlayTracker) noteUnmerged(p poll, away []string) {
	if p.accepted {
		t.Unmerged = nil
	}
	running := p.Run > 0
	add := func(target string) {
		if !slices.Contains(t.Unmerged, target) {
			t.Unmerged = append(slices.Clip(t.Unmerged), target)
		}
	}
	for _, target := range t.Targets {
		attached := slices.ContainsFunc(p.Disks, func(d libvirtxml.DomainDisk) bool { return d.Target != nil && d.Target.Dev == target })
		pivoted := running && p.Run == t.Run && attached
		if !pivoted && !t.Replaced && !slices.Contains(away, target) {
			add(target)
		}
	}
	for _, disk := range p.Disks {
		if running && !p.first && t.switchedAway(disk) {
			add(disk.Target.Dev)
		}
	}
	if running || p.first || !slices.ContainsFunc(p.Disks, t.switchedAway) { // a definition alone loses no write
		t.previous = p.Disks
	}
	t.Replaced = t.Replaced && len(away) > 0 && !running
}

// switchedAway reports whether a disk was an export, and no longer has one at any layer.
func (t *overlayTracker) switchedAway(disk libvirtxml.DomainDisk) bool {
	exported := func(d libvirtxml.DomainDisk) bool {
		return libvirt.IsExport(d.Source, t.socket) && d.Target != nil && d.Target.Dev == disk.Target.Dev
	}
	return disk.Target != nil && !libvirt.UsesExport(disk, t.socket) && slices.ContainsFunc(t.previous, exported)
}

// beginEpoch forgets the positions of an earlier epoch. An open span goes on from the first write
// of the new one, because a mark does not reach beyond its epoch.
func (t *overlayTracker) beginEpoch(p poll) {
	start := p.epoch.At
	if t.Epoch == 0 { // the machine is watched for the first time
		start = p.before
	}
	next := overlayState{Version: t.Version, Epoch: p.epoch.Epoch, Consistent: checkpoint{LSN: start}}
	// After a resynchronisation or a cancelled failover, the history goes on from this host's own.
	own := t.Epoch == 0 || p.epoch.Parent == t.Epoch
	if next.Replaced = t.Replaced || !own; own {
		next.Unmerged = t.Unmerged
	}
	if t.InSpan && t.Until == 0 {
		next.InSpan, next.After, next.Targets, next.Run = true, start, t.Targets, t.Run
	}
	t.overlayState, t.candidate = next, nil
}

// open starts a span, or extends one that is open or whose closing mark is still due.
func (t *overlayTracker) open(targets []string) {
	if !t.InSpan || t.Until != 0 && t.Marked != 0 {
		t.InSpan, t.After, t.Marked = true, t.Consistent.LSN, 0
	}
	t.Until, t.Targets = 0, targets
}

// divertedDisks returns the targets of the protected disks whose writes go elsewhere. A disk that
// had an overlay stays among them if the overlay no longer names it, as after a block pull.
func (t *overlayTracker) divertedDisks(disks []libvirtxml.DomainDisk) (targets []string) {
	for _, disk := range disks {
		if libvirt.IsExport(disk.Source, t.socket) || disk.Target == nil {
			continue
		}
		if slices.Contains(t.Targets, disk.Target.Dev) || libvirt.IsOverlay(disk, t.socket) {
			targets = append(targets, disk.Target.Dev)
		}
	}
	return targets
}
