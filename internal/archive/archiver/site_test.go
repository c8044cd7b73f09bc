package archiver

import (
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	day      = timeline.Day
	diskSize = 256 << 10
)

// A site is one node with a real catalog and a real bucket. Its groups have one small disk, whose
// content depends only on the LSN, and its clock can be moved.
type site struct {
	*testing.T
	*catalog.Local
	server    *s3test.Server
	proxy     *s3test.Proxy
	bucket    string
	sealing   secret.Key
	scheduler *scheduler
	a         *Archiver

	mu       sync.Mutex
	recovery secret.Identity
	offset   time.Duration
	schedule policy.Archive
	broken   redoubt.GroupID // its points cannot be opened
	pruned   redoubt.LSN     // the site no longer has this point
	app      redoubt.LSN     // of the newest application-consistent bookmark
	written  map[redoubt.LSN]time.Time
	events   []events.Event
}

func newSite(t *testing.T, server *s3test.Server, bucket string) *site {
	s := &site{T: t, Local: catalog.NewLocal(), server: server, bucket: bucket, sealing: secret.NewKey(),
		schedule: policy.Archive{At: "latest", Every: day, Keep: 90 * day}, written: map[redoubt.LSN]time.Time{}}
	if server != nil { // Otherwise the bucket is a folder.
		s.proxy = server.Proxy(t)
	}
	s.rotate()
	s.propose(catalog.PutNode{Node: catalog.NodeInfo{ID: s.ID(), Addr: "127.0.0.1:1", Instance: "i"}})
	s.a = New(Options{Cluster: s, Keys: s, History: s, Open: s.open, Dial: netmux.Direct, Logger: slog.New(slog.DiscardHandler), Now: s.now,
		PossibleDamage: func(id redoubt.GroupID, _ redoubt.Position) bool { return id == "damaged" },
		Record:         func(e events.Event) { s.set(func() { s.events = append(s.events, e) }) },
		Schedules: func() (func(*catalog.Group) policy.Archive, error) {
			return func(*catalog.Group) (a policy.Archive) {
				s.set(func() { a = s.schedule })
				return a
			}, nil
		}})
	s.scheduler = newScheduler(s.a)
	t.Cleanup(s.scheduler.stop)
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *site) now() (t time.Time) {
	s.set(func() { t = time.Now().Add(s.offset) })
	return t
}

func (s *site) ID() redoubt.NodeID { return "t1" }
func (s *site) IsLeader() bool     { return true }

func (s *site) Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	for ctx.Err() == nil {
		docs, err := decide(s.Catalog())
		if err != nil || len(docs) == 0 {
			return err
		}
		if _, err := s.Propose(ctx, catalog.PutDocuments{Documents: docs}); !errors.Is(err, redoubt.ErrExists) {
			return err
		}
	}
	return ctx.Err()
}

func (s *site) Seal(message []byte, label string) ([]byte, error) {
	return s.sealing.Seal(message, label), nil
}
func (s *site) Open(sealed []byte, label string) ([]byte, error) {
	return s.sealing.Open(sealed, label)
}

func (s *site) Recovery() (r secret.Recipient, _ error) {
	s.set(func() { r = s.recovery.Recipient() })
	return r, nil
}

func (s *site) rotate() {
	id, err := secret.NewIdentity()
	s.must(err)
	s.set(func() { s.recovery = id })
}

func (s *site) Inconsistency(context.Context, redoubt.GroupID, redoubt.Position) error { return nil }

func (s *site) Resolve(_ context.Context, id redoubt.GroupID, at timeline.PointSpec) (p redoubt.Position, t time.Time, _ error) {
	if at.Position == position(s.pruned) {
		return p, t, redoubt.ErrNotFound
	}
	g, _ := s.Catalog().Group(id)
	s.set(func() {
		if p, t = g.Committed, time.Unix(0, g.CommittedTime); at.App {
			p.LSN, t = s.app, s.written[s.app]
		}
	})
	return p, t, nil
}

func (s *site) open(_ context.Context, id redoubt.GroupID, p redoubt.Position) (_ View, err error) {
	s.set(func() {
		if id == s.broken {
			err = redoubt.ErrUnavailable
		} else if p.LSN == s.pruned {
			err = redoubt.ErrNotFound
		}
	})
	v := make(disk, diskSize)
	_, _ = rand.NewChaCha8([32]byte{byte(p.LSN)}).Read(v) // never fails
	return v, err
}

// disk is the View of a point with one disk.
type disk []byte

func (d disk) Disks() []redoubt.Disk { return []redoubt.Disk{{ID: 1, Name: "a", Size: diskSize}} }
func (d disk) Close() error          { return nil }

func (d disk) NextData(_ redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
	return redoubt.Extent{Off: from, Len: diskSize - from}, from < diskSize, nil
}

func (d disk) ReadAt(redoubt.DiskID, []byte, uint64) error {
	return errors.New("the cache must not be used")
}

func (d disk) ReadThrough(_ redoubt.DiskID, p []byte, off uint64) error {
	copy(p, d[off:])
	return nil
}

func (d disk) Fingerprint(_ redoubt.DiskID, e redoubt.Extent) ([sha256.Size]byte, error) {
	return sha256.Sum256(d[e.Off:e.End()]), nil
}

func (s *site) propose(cmd catalog.Command) {
	s.Helper()
	v, err := s.Propose(s.Context(), cmd)
	if results, ok := v.([]catalog.CommitResult); ok {
		err = results[0].Err
	}
	s.must(err)
}

// write adds a point to a group, which it creates if necessary.
func (s *site) write(id redoubt.GroupID) {
	now := s.now()
	s.propose(catalog.CreateGroup{ID: id, UUID: "uuid-" + string(id), Source: "host", Disks: disk{}.Disks(), K: 1, Now: now.UnixNano()})
	g, _ := s.Catalog().Group(id)
	lsn := g.Committed.LSN + 1
	sg := catalog.Segment{Epoch: 1, Ordinal: uint64(lsn - 1), First: lsn, Last: lsn, FirstTime: now.UnixNano(), LastTime: now.UnixNano(),
		K: 1, Nodes: []redoubt.NodeID{s.ID()}, Size: 9, ShardSize: 9, Stored: 1}
	if lsn == 1 {
		sg.Baseline = 1
	}
	s.propose(catalog.CommitSegments{Batches: []catalog.SegmentBatch{{Group: id, Epoch: 1, OwnerTerm: g.OwnerTerm, Segments: []catalog.Segment{sg}}}})
	s.set(func() { s.written[lsn] = now })
}

func (s *site) request() *adminv1.SetArchiveRequest {
	return &adminv1.SetArchiveRequest{Url: s.proxy.URL + "/" + s.bucket, Region: s3test.Region, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey, VerifyEvery: durationpb.New(day)}
}

func (s *site) setUp(r *adminv1.SetArchiveRequest) {
	s.Helper()
	_, err := s.a.Set(s.Context(), r)
	s.must(err)
}

// after moves the clock, and runs tasks until none is due.
func (s *site) after(d time.Duration) {
	s.Helper()
	s.set(func() { s.offset += d })
	for range 100 {
		if s.must(s.scheduler.round(s.Context())); len(s.scheduler.running) == 0 {
			return
		}
		s.must(s.scheduler.ended(<-s.scheduler.done))
	}
	s.Fatal("the tasks do not end")
}

func (s *site) status(id redoubt.GroupID) *adminv1.GroupArchive {
	g, _ := s.Catalog().Group(id)
	return s.a.Groups()(&g)
}

// warns checks the codes of the archive's reasons in the health of a group and of the site.
func (s *site) warns(id redoubt.GroupID, want ...string) {
	s.Helper()
	var got []string
	h := admin.JoinHealth(admin.Health(&adminv1.Group{Id: string(id), Archive: s.status(id)}, admin.Beside{}), admin.ArchiveHealth(s.a.Archive()))
	for _, r := range h.Reasons {
		if code, ok := strings.CutPrefix(r.Code, "archive-"); ok {
			got = append(got, code)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.Errorf("group %s has the reasons %v, want %v: %v", id, got, want, h)
	}
}

// stored returns what an empty machine finds in the bucket with the recovery key.
func (s *site) stored() (secret.Key, []archive.Point) {
	s.Helper()
	b, err := archive.Connect(archive.Config{URL: s.server.URL + "/" + s.bucket, Region: s3test.Region, Credentials: archive.Credentials{AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey}})
	s.must(err)
	defer b.Close()
	keys, err := archive.Keys(s.Context(), b, s.recovery)
	s.must(err)
	if len(keys) != 1 {
		s.Fatalf("the bucket has %d archives, want one", len(keys))
	}
	points, err := archive.New(b, keys[0]).Points(s.Context(), "")
	s.must(err)
	return keys[0], points
}

// uploads returns the bytes that the bucket receives during f.
func (s *site) uploads(f func()) int64 {
	before := s.proxy.Traffic().Uploaded
	f()
	return s.proxy.Traffic().Uploaded - before
}
