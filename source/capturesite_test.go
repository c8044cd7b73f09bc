package source

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator/memnet"
	"github.com/redoubt-dr/redoubt/ship"
)

// cutSite is a secondary site in memory that stores one epoch of one captured group.
type cutSite struct {
	released bool          // it does not know of cuts
	readTime time.Duration // of each read for a comparison

	urgent atomic.Bool               // the last comparison was
	scan   atomic.Pointer[ship.Scan] // as last reported

	mu      sync.Mutex
	copy    *capturetest.Machine
	disks   map[redoubt.DiskID]redoubt.Disk // that have joined
	head    redoubt.Position
	points  []map[string]capturetest.Content
	marks   []string         // the names of bookmarks
	shipped int              // bytes of data
	lost    []redoubt.Extent // see heal_test.go
}

func (s *cutSite) serve(t *testing.T, network *memnet.Network) {
	s.copy, s.head = capturetest.New(), redoubt.Position{Epoch: 1}
	type server interface {
		Serve(net.Listener) error
		Close() error
	}
	for addr, srv := range map[string]server{"site:1": ship.NewReceiver(ship.ReceiverOptions{Sink: s}), "site:2": compare.NewServer(s, slog.New(slog.DiscardHandler))} {
		l, err := network.Attach("site").Listen(addr)
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = srv.Serve(&answers{Listener: l}) }()
		t.Cleanup(func() { srv.Close() })
	}
}

// totals returns the number of points and of shipped bytes.
func (s *cutSite) totals() (points, shipped int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.points), s.shipped
}

func (s *cutSite) Hello(_ context.Context, _ pki.Identity, h ship.Hello) (ship.Welcome, ship.Stream, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disks == nil {
		s.disks = map[redoubt.DiskID]redoubt.Disk{}
		for _, d := range h.Disks {
			s.disks[d.ID] = d
		}
	}
	for _, d := range h.Disks {
		s.copy.Resize(d.Name, d.Size)
	}
	w := ship.Welcome{Epoch: 1, Lineage: h.Lineage, Writer: "source/host1", Committed: s.head, Jobs: true, Cuts: !s.released, Disks: s.image().disks}
	if h.Probe {
		return w, nil, nil
	}
	return w, cutStream{site: s, hello: h}, nil
}

type cutStream struct {
	ship.Stream
	site  *cutSite
	hello ship.Hello
}

func (cutStream) Begin(redoubt.LSN) error             { return nil }
func (cutStream) Heartbeat(redoubt.LSN, int64, int64) {}
func (cutStream) Close()                              {}

func (st cutStream) Delayed(d ship.Delays) { st.site.scan.Store(&d.Scan) }

func (st cutStream) Append(delta *ship.Delta, done func(redoubt.Position, error)) {
	s := st.site
	s.mu.Lock()
	err := delta.Each(func(e *ship.Entry, data []byte) error {
		switch d, _ := st.hello.Named(e.Disk); {
		case e.Kind == redoubt.KindWrite:
			s.shipped += len(data)
			s.overwriteLost(d.Name, e.Extent)
			s.copy.Write(d.Name, data, e.Extent.Off)
		case e.Kind.Zeroes():
			s.copy.Write(d.Name, make([]byte, e.Extent.Len), e.Extent.Off)
		case e.Kind == redoubt.KindBookmark:
			s.marks = append(s.marks, string(data))
		case e.Kind == redoubt.KindLeave:
			delete(s.disks, d.ID)
		case e.Kind.Shapes():
			d.Size = e.Extent.Off
			s.disks[d.ID] = d
			s.copy.Resize(d.Name, d.Size)
		}
		return nil
	})
	if s.head = delta.Position(); delta.Baseline == delta.Last {
		s.points = append(s.points, s.image().content)
	}
	s.mu.Unlock()
	done(delta.Position(), err)
}

func (s *cutSite) Note(context.Context, pki.Identity, redoubt.GroupID, compare.Record) error {
	return nil
}

func (s *cutSite) OpenImage(_ context.Context, _ pki.Identity, a compare.Ask) (compare.Image, error) {
	s.urgent.Store(a.Urgent)
	s.mu.Lock()
	defer s.mu.Unlock()
	im := s.image()
	im.readTime = s.readTime
	return im, nil
}

func (s *cutSite) image() cutImage {
	im := cutImage{at: s.head, lost: slices.Clone(s.lost), content: map[string]capturetest.Content{}, byID: maps.Clone(s.disks)}
	for _, id := range slices.Sorted(maps.Keys(s.disks)) {
		d := s.disks[id]
		im.disks, im.content[d.Name] = append(im.disks, d), s.copy.Content(d.Name)
	}
	return im
}

type cutImage struct {
	readTime time.Duration
	at       redoubt.Position
	lost     []redoubt.Extent
	disks    []redoubt.Disk
	byID     map[redoubt.DiskID]redoubt.Disk
	content  map[string]capturetest.Content
}

func (im cutImage) Position() redoubt.Position { return im.at }
func (im cutImage) Disks() []redoubt.Disk      { return im.disks }
func (im cutImage) Close() error               { return nil }

func (im cutImage) NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
	e, ok := im.content[im.byID[d].Name].NextData(from)
	return e, ok, nil
}

func (im cutImage) Read(_ context.Context, d redoubt.DiskID, p []byte, off uint64) error {
	time.Sleep(im.readTime)
	return im.content[im.byID[d].Name].ReadAt(p, off)
}
