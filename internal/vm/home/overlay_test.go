package home

import (
	"encoding/json"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestOverlayTracker(t *testing.T) {
	direct := libvirt.NBDDisk("/vm.sock", "vda")
	direct.Target = &libvirtxml.DomainDiskTarget{Dev: "vda"}
	pulled := libvirtxml.DomainDisk{Target: direct.Target, Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: "/overlay"}}}
	overlay := pulled
	overlay.BackingStore = &libvirtxml.DomainDiskBackingStore{Source: direct.Source}

	// Poll number n sees the write 10*n before it asks libvirt, and one more after that.
	type step struct {
		disk               libvirtxml.DomainDisk
		committed, restart bool
		layers             uint64
		epoch              redoubt.Fork
		laterRun           int32 // added to the first run's ID
		accepted           bool
	}
	quiet := step{disk: direct}
	const off = -2
	cancelled, failedBack := redoubt.Fork{Epoch: 2, Parent: 1, At: 45}, redoubt.Fork{Epoch: 2, Parent: 2, At: 45}
	open := timeline.OverlayMark{After: 20}.Name()
	for name, c := range map[string]struct {
		steps []step // after three quiet ones
		want  string
	}{
		"no snapshot":              {[]step{quiet}, ""},
		"an unprotected disk":      {[]step{{}, {disk: pulled}}, ""},
		"left for a copy":          {[]step{{disk: pulled}, {disk: direct, laterRun: 1, restart: true}}, open},
		"started on a copy":        {[]step{{disk: pulled, laterRun: off}, {disk: pulled, laterRun: 1}, {disk: direct, laterRun: 2}}, timeline.OverlayMark{After: 30}.Name()},
		"defined on a copy":        {[]step{{disk: pulled, laterRun: off}, {disk: direct, laterRun: 1}}, ""},
		"an overlay":               {[]step{{disk: overlay}}, timeline.OverlayMark{After: 20}.Name()},
		"merged":                   {[]step{{disk: overlay}, quiet}, timeline.OverlayMark{After: 20, Until: 52}.Name()},
		"merged between two polls": {[]step{{disk: direct, committed: true}}, timeline.OverlayMark{After: 20, Until: 42}.Name()},
		"merged during a restart":  {[]step{{disk: direct, restart: true, layers: 1}}, timeline.OverlayMark{After: 20, Until: 42}.Name()},
		"only a restart":           {[]step{{disk: direct, restart: true}}, ""},
		"a new disk":               {[]step{{disk: direct, layers: 1}}, ""},
		"pulled":                   {[]step{{disk: overlay}, {disk: pulled, restart: true}}, timeline.OverlayMark{After: 20}.Name()},
		"a new epoch":              {[]step{{disk: overlay}, {disk: overlay, epoch: redoubt.Fork{Epoch: 1, At: 45}}}, timeline.OverlayMark{After: 45}.Name()},

		"redefined while off":      {[]step{{disk: overlay}, {disk: overlay, laterRun: off}, {disk: direct, laterRun: off}, {disk: direct, laterRun: 1, restart: true}}, open},
		"redefined and started":    {[]step{{disk: overlay}, {disk: direct, laterRun: 1}}, open},
		"detached":                 {[]step{{disk: overlay}, {}}, open},
		"a later snapshot":         {[]step{{disk: overlay}, {disk: direct, laterRun: 1}, {disk: overlay, laterRun: 1}, {disk: direct, laterRun: 1}}, open},
		"merged in the next run":   {[]step{{disk: overlay}, {disk: overlay, laterRun: 1}, {disk: direct, laterRun: 1, restart: true}}, timeline.OverlayMark{After: 20, Until: 62}.Name()},
		"accepted":                 {[]step{{disk: overlay}, {disk: direct, laterRun: off}, {disk: direct, laterRun: off, accepted: true}}, timeline.OverlayMark{After: 20, Until: 62}.Name()},
		"redefined after a cancel": {[]step{{disk: overlay}, {disk: direct, laterRun: off, epoch: cancelled}}, timeline.OverlayMark{After: 45}.Name()},
		"redefined after a failback": {[]step{{disk: overlay}, {disk: overlay, laterRun: off, epoch: failedBack}, {disk: direct, laterRun: off, epoch: failedBack, restart: true}},
			timeline.OverlayMark{After: 45, Until: 62}.Name()},
	} {
		tracker := overlayTracker{socket: "/vm.sock"}
		for i, s := range append([]step{quiet, quiet, quiet}, c.steps...) {
			if s.restart {
				saved, err := json.Marshal(tracker.overlayState)
				if err != nil {
					t.Fatal(err)
				}
				tracker = overlayTracker{socket: tracker.socket}
				if tracker.overlayState, err = decodeOverlayState(saved); err != nil {
					t.Fatal(err)
				}
			}
			head := redoubt.LSN(10 * (i + 1))
			s.epoch.Epoch++
			tracker.observe(poll{libvirt.Storage{Run: 1 + s.laterRun, Disks: []libvirtxml.DomainDisk{s.disk}, Layers: 1 + s.layers}, s.epoch, head, head + 1, s.committed, s.restart, s.accepted})
		}
		got := ""
		if tracker.InSpan {
			got = tracker.mark().Name()
		}
		if got != c.want {
			t.Errorf("%s: the mark is %q, want %q", name, got, c.want)
		}
	}
}

func FuzzOverlayState(f *testing.F) {
	f.Add([]byte(`{"version":1,"epoch":1,"consistent":{"lsn":4},"in_span":true,"after":4,"targets":["vda"]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decodeOverlayState(b); err == nil && s.Version != overlayStateVersion {
			t.Errorf("version %d", s.Version)
		}
	})
}
