package detect

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/timeline"
)

const textSize = 24 << 20

// oneNode is a site that protects the group "g". The test drives its watcher and that watcher's clock.
type oneNode struct {
	*testing.T
	w       *Watcher
	journal *journal.Journal
	store   string // its directory
	now     time.Time
	off     bool
	first   redoubt.Position
}

func newOneNode(t *testing.T, disk []byte) *oneNode {
	s, dir, log := &oneNode{T: t, now: time.Now()}, t.TempDir(), slog.New(slog.DiscardHandler)
	ca := filepath.Join(dir, "ca")
	s.check(pki.InitCA(ca, "test", time.Hour))
	issue := func(role pki.Role, name string) *pki.Credentials {
		s.check(pki.Issue(ca, filepath.Join(dir, name), pki.Identity{Role: role, Name: name}, []string{"127.0.0.1"}, time.Hour))
		cred, err := pki.Load(filepath.Join(dir, name))
		s.check(err)
		return cred
	}
	cred, host := issue(pki.RoleTarget, "n1"), issue(pki.RoleSource, "s1")
	mux, err := netmux.Listen("127.0.0.1:0", cred, log)
	s.check(err)
	addr := mux.Addr().String()
	dial := func(ctx context.Context, addr, proto string) (net.Conn, error) {
		return netmux.Dial(ctx, addr, proto, cred, pki.RoleTarget)
	}
	server, pool := rpc.NewServer(log), rpc.NewPool(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, addr, netmux.ProtoPeer) })
	node, err := cluster.Open(cluster.Options{ID: "n1", Advertise: addr, Dir: filepath.Join(dir, "raft"), Bootstrap: []cluster.Peer{{ID: "n1", Addr: addr}}, Dial: dial,
		SetCluster: mux.SetCluster, RaftListener: mux.Listener(netmux.ProtoRaft, pki.RoleTarget), RPC: server, Pool: pool, Logger: log,
		Timeouts: cluster.Timeouts{Heartbeat: 200 * time.Millisecond, Ping: 50 * time.Millisecond}})
	s.check(err)
	s.store = filepath.Join(dir, "store")
	store, err := target.Open(target.Options{Node: node, Dir: s.store, FS: vfs.OS, RPC: server, Pool: pool, Logger: log, LogFileSize: 32 << 20, ScrubBytes: -1})
	s.check(err)
	receiver := ship.NewReceiver(ship.ReceiverOptions{Sink: store.Sink(), Credentials: cred, Logger: log})
	go func(l net.Listener) { _ = server.Serve(l) }(mux.Listener(netmux.ProtoPeer))
	go func(l net.Listener) { _ = receiver.Serve(l) }(mux.Listener(netmux.ProtoShip))
	s.w = New(Options{Node: node, Store: store, Logger: log, Now: func() time.Time { return s.now },
		Exempt: func() func(*catalog.Group) bool { return func(*catalog.Group) bool { return s.off } }})
	s.until(func() bool { return node.Catalog().Cluster() != "" && len(node.Catalog().Nodes()) == 1 })

	s.journal, err = journal.Open(filepath.Join(dir, "journal"), journal.Options{Create: true, MaxBytes: 128 << 20, Start: redoubt.Position{Epoch: 1}})
	s.check(err)
	sender := ship.NewSender(ship.SenderOptions{Journal: s.journal, Cursor: "store", Addrs: func() []string { return []string{addr} },
		Hello: func() ship.Hello {
			return ship.Hello{Group: "g", UUID: "uuid-g", Source: "s1", Disks: []redoubt.Disk{{ID: 1, Name: "d", Size: uint64(len(disk))}}, Lineage: redoubt.Lineage{{Epoch: 1}}, K: 1}
		},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return netmux.Dial(ctx, addr, netmux.ProtoShip, host, pki.RoleTarget)
		}})
	ended := make(chan error)
	go func() { ended <- sender.Run(t.Context()) }()
	t.Cleanup(func() {
		_ = errors.Join(<-ended, s.journal.Close(), mux.Close(), receiver.Close(), store.Close(), node.Close(), server.Close(), pool.Close())
	})
	s.write(0, disk)
	s.check(s.journal.Append([]redoubt.Write{{Kind: redoubt.KindBaseline}}))
	s.first = s.write(0, nil)
	return s
}

func (s *oneNode) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *oneNode) until(ok func() bool) {
	s.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.Fatal("timed out")
		}
	}
}

func (s *oneNode) group() *catalog.Group {
	g, _ := s.w.catalog.Group("g")
	return &g
}

// write returns the newest point once the site has stored the data.
func (s *oneNode) write(off int, data []byte) redoubt.Position {
	for b := range slices.Chunk(data, redoubt.MaxWriteData) {
		s.check(s.journal.Append([]redoubt.Write{{Kind: redoubt.KindWrite, Disk: 1, Extent: span(off, len(b)).Extent, Data: b, CRC: redoubt.Checksum(b)}}))
		off += len(b)
	}
	s.until(func() bool { return s.group().Committed == s.journal.Head() })
	return s.journal.Head()
}

func (s *oneNode) rounds(ctx context.Context, n int) {
	for range n {
		s.now = s.now.Add(interval)
		for _, g := range s.w.due() {
			s.w.catchUp(ctx, &g, maxSamples)
		}
		s.check(s.w.save(s.Context(), false))
	}
}

// expectSuspicion runs a round, after which a suspicion must have pinned the group's first point.
func (s *oneNode) expectSuspicion() {
	s.Helper()
	s.rounds(s.Context(), 1)
	all, err := suspicion.Of(s.w.catalog, s.group())
	if s.check(err); len(all) != 1 || all[0].Clean != s.first || !all[0].Pinned {
		s.Fatalf("suspicions %+v, want one with the clean point %s", all, s.first)
	}
	s.check(s.w.Failing("g"))
}

func TestWritesBeforeTheFirstRoundAreExamined(t *testing.T) {
	s := newOneNode(t, text(textSize))
	s.write(0, randomBytes(1, textSize))
	s.expectSuspicion()
}

func TestCompactedWritesAreExamined(t *testing.T) {
	s := newOneNode(t, text(textSize))
	s.rounds(t.Context(), 1)
	attack := s.write(0, randomBytes(1, textSize))
	_, err := s.w.o.Node.Propose(t.Context(), catalog.SetPolicy{Group: "g", Policy: timeline.Policy{Every: time.Second}})
	s.check(err)
	s.until(func() bool {
		s.write(0, randomBytes(2, 512))
		s.check(s.w.o.Store.Retention().Retain(t.Context(), "g"))
		_, compacted := s.w.catalog.Compacted("g", 1)
		return compacted >= attack.LSN
	})
	s.expectSuspicion()
}

// Neither half of the attack is enough for a suspicion.
func TestADelayLosesNoEvidence(t *testing.T) {
	for name, delay := range map[string]func(*oneNode){
		"timeouts": func(s *oneNode) {
			late, cancel := context.WithTimeout(s.Context(), 0)
			defer cancel()
			if s.rounds(late, 200); s.w.Failing("g") == nil {
				s.Error("the timeouts are not reported")
			}
		},
		"restart": func(s *oneNode) { s.w, s.now = New(s.w.o), s.now.Add(time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newOneNode(t, text(textSize))
			s.rounds(t.Context(), 1)
			s.write(0, randomBytes(1, textSize/2))
			s.rounds(t.Context(), 1)
			s.write(textSize/2, randomBytes(2, textSize/2))
			delay(s)
			s.expectSuspicion()
		})
	}
}

func TestTheCleanPointPrecedesAPhotoThatWasEncryptedHoursEarlier(t *testing.T) {
	const size = 40 << 10
	s := newOneNode(t, slices.Concat(text(textSize), layOut(randomBytes(1, size), size, jpegHeader)))
	s.rounds(t.Context(), 1)
	s.write(textSize, layOut(randomBytes(2, size), size, ""))
	s.rounds(t.Context(), 1)
	s.w, s.now = New(s.w.o), s.now.Add(6*time.Hour)
	s.rounds(t.Context(), 10)
	s.write(0, randomBytes(3, textSize))
	s.expectSuspicion()
}

func TestSkippedWritesAreReported(t *testing.T) {
	s := newOneNode(t, text(2<<20))
	expect := func(last redoubt.Position, warning bool) {
		t.Helper()
		s.w = New(s.w.o)
		s.rounds(t.Context(), 1)
		st, err := s.w.Status(s.group(), nil)
		if s.check(err); st.Skipped.First != s.first.LSN+1 || st.Skipped.Last != last.LSN || (s.w.Failing("g") != nil) != warning {
			t.Fatalf("status %+v and warning %v, want skipped writes up to %s", st, s.w.Failing("g"), last)
		}
	}
	last := s.write(0, randomBytes(1, 1<<20))
	for _, s.off = range []bool{true, false} {
		s.rounds(t.Context(), 1)
	}
	expect(last, false)

	last = s.write(0, randomBytes(2, 2<<20))
	v, err := s.w.o.Store.View(t.Context(), "g", last) // Until the writes are indexed, they would count as only unreachable.
	s.check(err)
	_, _, err = v.NextData(1, 0)
	s.check(errors.Join(err, v.Close(), s.w.o.Store.Close()))
	s.rounds(t.Context(), maxFailures+2)
	expect(last, true)
	s.now = s.now.Add(reportSkipped)
	expect(last, false)
}

func TestLostDataIsSkippedAtOnce(t *testing.T) {
	s := newOneNode(t, text(2<<20))
	s.rounds(t.Context(), 1)
	data := randomBytes(1, 2<<20)
	last := s.write(0, data)
	s.check(filepath.WalkDir(s.store, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		stored, err := os.ReadFile(path)
		at := bytes.Index(stored, data[:64])
		if err != nil || at < 0 {
			return err
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		s.check(err)
		_, err = f.WriteAt(make([]byte, len(data)), int64(at))
		return errors.Join(err, f.Close())
	}))
	s.rounds(t.Context(), 1)
	st, err := s.w.Status(s.group(), nil)
	if s.check(err); st.Examined != last || st.Skipped.Last != last.LSN || !st.Skipped.Lost {
		t.Fatalf("status %+v, want lost writes up to %s", st, last)
	}
}

func TestABacklogIsExaminedInWindows(t *testing.T) {
	s := newOneNode(t, text(2<<20))
	s.rounds(t.Context(), 1)
	middle, last := s.write(0, randomBytes(1, 2<<20)), s.write(0, text(2<<20))
	tr := s.w.tracks["g"]
	tr.timeouts = maxTimeouts // Windows have 1 MiB.
	s.check(s.w.step(t.Context(), s.group(), tr, maxSamples))
	if tr.Examined.LSN > middle.LSN || tr.Level.Bytes == 0 {
		t.Errorf("the first window ends at %s with %+v, want evidence by %s", tr.Examined, tr.Level, middle)
	}
	if s.rounds(t.Context(), 1); tr.Examined != last {
		t.Errorf("examined up to %s, want %s", tr.Examined, last)
	}
}

func TestAnArchiveDoesNotHideTheRestOfABacklog(t *testing.T) {
	s := newOneNode(t, text(2<<20))
	s.rounds(t.Context(), 1)
	tr := s.w.tracks["g"]
	tr.add(estimate{unfinishedArchive: true}, s.now)
	notRandom := randomBytes(1, 2<<20) // Text would compress too well to fill a window.
	for i := range notRandom {
		notRandom[i] &= 0x7f
	}
	s.write(0, notRandom)
	s.write(0, text(2<<20))
	tr.timeouts = maxTimeouts // The first window has 1 MiB.
	s.rounds(t.Context(), 1)
	s.write(0, randomBytes(2, 2<<20))
	if s.rounds(t.Context(), 1); tr.Level.Bytes == 0 {
		t.Error("the encryption counts as a part of the archive")
	}
}

func TestADelayRevivesNoFadedEvidence(t *testing.T) {
	const size = 40 << 10
	s := newOneNode(t, layOut(randomBytes(1, size), size, jpegHeader))
	s.write(0, layOut(randomBytes(2, size), size, ""))
	s.rounds(t.Context(), int(time.Hour/interval))
	s.check(s.w.save(t.Context(), true))
	s.write(0, randomBytes(3, size))
	s.check(s.w.o.Store.Close())
	for _, delay := range []string{"failed window", "restart"} {
		s.rounds(t.Context(), 2)
		if tr := s.w.tracks["g"]; !tr.stalled || !tr.inEpisode() || tr.unusual(s.now) {
			t.Errorf("after a %s: stalled %v, episode %+v, level %+v", delay, tr.stalled, tr.Episode, tr.level(s.now))
		}
		s.w = New(s.w.o)
	}
}

func (s *oneNode) failOver(kind catalog.PromoteKind, p redoubt.Position) {
	s.Helper()
	_, err := s.w.o.Node.Propose(s.Context(), catalog.Promote{Group: "g", Kind: kind, Point: p,
		NewEpoch: s.group().Epoch + 1, Writer: catalog.TargetWriter("n1"), Now: s.now.UnixNano()})
	s.check(err)
}

func TestAFailoverToAnInfectedPointKeepsTheCleanPoint(t *testing.T) {
	s := newOneNode(t, text(8<<20))
	infected := s.write(0, randomBytes(1, 6<<20))
	s.write(6<<20, randomBytes(2, 2<<20))
	s.rounds(t.Context(), 1)
	s.failOver(catalog.PromoteUnplanned, infected)
	s.rounds(t.Context(), 10)
	pinned := slices.ContainsFunc(s.w.catalog.Retention("g").Pins, func(p timeline.Pin) bool { return p.Name == earlyPin && p.Position == s.first })
	if tr := s.w.tracks["g"]; !pinned || tr.held[0].Position != s.first || tr.Examined != infected {
		t.Errorf("pinned %v, episode %+v, examined up to %s", pinned, tr.Episode, tr.Examined)
	}
}

func TestAFailoverToABranchExaminesIt(t *testing.T) {
	s := newOneNode(t, text(textSize))
	s.rounds(t.Context(), 1)
	infected := s.write(0, randomBytes(1, textSize))
	s.failOver(catalog.PromoteUnplanned, s.first)
	s.w.tracks["g"].moveTo(redoubt.Position{Epoch: 2, LSN: s.first.LSN + 1}, s.now) // as after a write in the new epoch
	s.failOver(catalog.PromoteChange, infected)
	s.expectSuspicion()
}

func TestAResolvedSuspicionKeepsItsCleanPoint(t *testing.T) {
	s := newOneNode(t, make([]byte, 4096))
	onset := s.write(0, []byte("stands for encrypted data"))
	s.check(suspicion.Update(s.Context(), s.w.o.Node, s.group(), func(l suspicion.List) (suspicion.List, error) {
		return l.Add(s.group(), suspicion.Suspicion{Suspicion: timeline.Suspicion{Clean: s.first, Onset: onset}, Detected: s.now}), nil
	}))
	s.expectSuspicion()
	expectAfter := func(state string, want redoubt.Position) {
		t.Helper()
		_, err := suspicion.Close(s.Context(), s.w.o.Node, s.group(), 1, state, "ann", s.now)
		s.check(err)
		got, _, err := s.w.o.Store.History().Resolve(s.Context(), "g", timeline.PointSpec{Clean: true})
		if err != nil || got != want {
			t.Errorf("%s: latest-clean is %s, %v; want %s", state, got, err, want)
		}
	}
	expectAfter(suspicion.Resolved, s.first)

	s.now = s.now.Add(suspicion.KeepFor - timeline.Day)
	latest := s.write(0, []byte("more"))
	s.rounds(s.Context(), 1)
	if pins := s.w.catalog.Retention("g").Pins; len(pins) != 1 || pins[0].Until < s.now.Add(suspicion.KeepFor).UnixNano() {
		t.Errorf("the pin was not extended: %+v", pins)
	}
	expectAfter(suspicion.Dismissed, latest)
}
