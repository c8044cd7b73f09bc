package systest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// These tests start this version on the sites in testdata/stored, which the releases wrote.
// The README there says how to add a release.

var storedWrite = flag.String("stored.write", "", "build this release, and have it write the sites that testdata/stored lacks")

// A storedScenario has a release store a site, and this version check it.
type storedScenario struct {
	name    string
	since   string // the first release that can store it
	options site.Options
	size    uint64 // of the first disk
	store   func(*storedSite)
	check   func(*storedSite)
}

func TestStoredHistory(t *testing.T) {
	storedScenario{"history", "0.1.0", site.Options{}, 2 << 20, storeHistory, checkStoredHistory}.run(t)
}

func TestStoredEnrolment(t *testing.T) {
	storedScenario{"enrolment", "0.2.0", site.Options{}, 2 << 20, storeEnrolment, checkStoredEnrolment}.run(t)
}

func TestStoredSafeguards(t *testing.T) {
	storedScenario{"safeguards", "0.3.0", overflowingJournal, 2 << 20, storeSafeguards, checkStoredSafeguards}.run(t)
}

func TestStoredProduction(t *testing.T) {
	storedProduction(func(s *storedSite) {
		s.startTargets()
		s.continueProduction(s.site.Targets[0])
	}).run(t)
}

// The serving node stays off, so its standby has to replay the log.
func TestStoredStandbyLog(t *testing.T) {
	storedProduction(func(s *storedSite) {
		var name string
		s.recall("standby", &name)
		standby, err := s.site.Node(name)
		s.must(errors.Join(err, s.site.Targets[1].Start(), s.site.Targets[2].Start()))
		s.awaitLateTakeover(standby)
		s.must(s.site.Targets[0].Start())
		s.continueProduction(standby)
	}).run(t)
}

func TestStoredCompaction(t *testing.T) {
	storedScenario{"compaction", "0.4.0", site.Options{}, 2 << 20, storeCompaction, checkStoredCompaction}.run(t)
}

// run has a subtest for each release.
func (c storedScenario) run(t *testing.T) {
	for _, r := range readReleases(t) {
		if releasedBefore(t, r.version, c.since) || *storedWrite != "" && *storedWrite != r.version {
			continue
		}
		t.Run(r.version, func(t *testing.T) {
			file, err := filepath.Abs(filepath.Join("testdata", "stored", r.version, c.name+".tar.xz"))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(file); err != nil {
				if *storedWrite == "" {
					t.Fatalf("%v; write it with: go test ./systest -run TestStored -stored.write=%s", err, r.version)
				}
				written := t.Run("write", func(t *testing.T) {
					s := layStoredSite(t, r.version, c.options, c.size)
					c.store(s)
					s.pack(file)
				})
				if !written {
					return
				}
			}
			c.check(unpackSite(t, r.version, file))
		})
	}
}

// storeHistory leaves a hold, a bookmark, an open export, and writes that only the host's journal has.
func storeHistory(s *storedSite) {
	s.start()
	s.serve(s.copied())
	k := s.makeHistory()
	s.note("history", k.point, k.mark, k.open)
	if s.since("0.6.0") {
		s.must(s.site.Call(s.ctx, s.site.Source, nil, "verify", groupName))
		if len(s.glob("t?/data/target/digests/"+groupName+"/*.sums1")) == 0 {
			s.Fatal("no node has stored checksums")
		}
	}

	s.must(s.site.Source.Stop(patience)) // That makes the images durable.
	s.restartSource()
	s.anchor()
	s.note("replicated", s.safe())
	durable := s.readFile(s.site.Disks[0].Path)
	for _, n := range s.site.Targets {
		n.Kill()
	}
	client := s.clients()[1]
	for i := range uint64(5) {
		s.must(client.Write(noise(s.bed, 1024), i*(300<<10), true))
	}
	s.site.Source.Kill()
	s.must(os.WriteFile(s.site.Disks[0].Path, durable, 0o600)) // as after a power cut
}

func checkStoredHistory(s *storedSite) {
	var k storedHistory
	var replicated redoubt.Position
	s.recall("history", &k.point, &k.mark, &k.open)
	s.recall("replicated", &replicated)
	s.must(s.state.Seek(s.head()))
	if s.state.Judge(1, s.site.Disks[0].Path) == nil {
		s.Fatal("the image lacks none of the journal's writes")
	}

	s.startTargets()
	s.checkHistory(k)
	s.judgePoint(s.site.Targets[2], replicated)
	s.continueReplication()
	s.must(s.site.Call(s.ctx, s.site.Source, nil, "verify", groupName))
	s.must(s.site.Source.Stop(patience))
	s.must(s.compareImages())
}

// storeEnrolment leaves enrolled hosts, a policy, and undelivered writes in a relay's spool.
func storeEnrolment(s *storedSite) {
	u := s.enrolWithRelay()
	// The spool keeps the host's certificate, so the host must already use the extended one.
	s.extendCertificates()
	s.must(s.site.Source.Stop(patience))
	s.restartSource()
	s.shipsTo(u.relayNode)
	s.change(30)
	s.safe()
	s.note("hosts", u.hosts)
	for _, n := range s.site.Targets {
		n.Kill()
	}
	s.change(30)
	s.anchor()
	s.spool(u.relayNode, "hold the writes", func(spool *adminv1.Spool) bool { return redoubt.LSN(spool.HeldLsn) >= s.head().LSN })
	u.relayNode.Kill()
}

func checkStoredEnrolment(s *storedSite) {
	relay := *s.site.Source
	relay.Name, relay.Dir = "relay1", filepath.Join(s.dir, "relay1")
	u := s.withRelay(&relay)
	s.recall("hosts", &u.hosts)
	s.startTargets()
	s.must(relay.Start())
	s.wait(s.site.Targets[0], "the spooled writes", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if redoubt.LSN(g.GetCommitted().GetLsn()) < s.head().LSN {
			return fmt.Errorf("committed is %v, want %s", g.GetCommitted(), s.head())
		}
		return nil
	})
	s.judgePoint(s.site.Targets[0], s.head()) // The host is still off, so it has not sent them again.
	s.continueReplication()
	s.shipsTo(&relay)
	u.checkEnrolment()
	u.checkPolicy(1, 16<<20)
}

// storeSafeguards leaves keys, a possible-damage warning, a retention lock, pending requests and events.
func storeSafeguards(s *storedSite) {
	s.start()
	s.serve(s.copied())
	u := &safeguardedUpgrade{upgrade: s.upgrade}
	u.call(nil, "retention", "set", groupName, "every=90d")
	u.replicateDamage()
	u.addSafeguards()
	s.note("safeguards", u.clean, u.suspect, u.lock, u.unpin, u.settings, u.events, u.eventAnchor)
}

// checkStoredSafeguards checks only what does not change with the date. The tests that keep
// safeguards through an upgrade also check which points are locked, and finish the requests.
func checkStoredSafeguards(s *storedSite) {
	u, first := &safeguardedUpgrade{upgrade: s.upgrade}, s.site.Targets[0]
	s.recall("safeguards", &u.clean, &u.suspect, &u.lock, &u.unpin, &u.settings, &u.events, &u.eventAnchor)
	s.startTargets()
	u.checkEvents()
	requests := s.heldRequests(first, "--all")
	for _, want := range []*adminv1.HeldRequest{u.unpin, u.settings} {
		same := func(r *adminv1.HeldRequest) bool { return describeRequest(r) == describeRequest(want) }
		if !slices.ContainsFunc(requests, same) {
			s.Errorf("the requests are %v, want %v among them", requests, want)
		}
	}
	if got := u.retention().Lock; describeLock(got) != describeLock(u.lock) {
		s.Errorf("the lock is %v, want %v", got, u.lock)
	}
	s.refused(first, "grace period", "retention", "unlock", groupName)
	s.continueReplication()
	u.checkKeys()
	u.checkWarning()
	u.acceptDamage()
}

// storeProduction leaves a group that is failed over, with flushed writes that the history lacks.
func storeProduction(s *storedSite) {
	s.start()
	s.serve(s.copied())
	s.change(30)
	fork, b := s.safe(), &productionBed{abroad: &abroad{bed: s.bed, prod: s.site.Targets[0]}}
	relay := s.use(2, s.failover(b.prod, fork))
	s.notes.Epochs = append(s.notes.Epochs, storedEpoch{Fork: fork})
	s.must(s.site.Call(s.ctx, b.prod, nil, "failover", "commit", groupName))
	s.overwrite(relay, 15)
	s.wait(b.prod, "the writes in the history", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if redoubt.LSN(g.GetCommitted().GetLsn()) < s.model.Head(2) {
			return fmt.Errorf("committed is %v", g.GetCommitted())
		}
		return nil
	})
	s.note("standby", b.awaitStandby().Name)

	// The serving node is killed before it ships this write, so only the standby's log has a second copy.
	client, err := oracle.Dial(s.ctx, relay.Socket("a"), "a")
	s.must(err)
	s.must(errors.Join(client.Write(noise(s.bed, 1024), 4096, false), client.Flush()))
	b.prod.Kill()
}

// storedProduction has a small disk, because the serving node's encrypted copy of it does not compress.
func storedProduction(check func(*storedSite)) storedScenario {
	return storedScenario{"production", "0.4.0", site.Options{SiteFlush: true}, 48 << 10, storeProduction, check}
}

// continueProduction compares the failed-over disks, writes to them, and fails back.
func (s *storedSite) continueProduction(serving *site.Node) {
	head := func() redoubt.Position { return redoubt.Position{Epoch: 2, LSN: s.model.Head(2)} }
	g := s.wait(serving, "the failed-over disks", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetProduction().GetNode() != serving.Name || len(g.Disks) == 0 || g.Disks[0].Socket == "" {
			return fmt.Errorf("%v, %v", g.GetProduction(), g.GetDisks())
		}
		return nil
	})
	s.served(g.Disks)
	s.judge(g.Disks, head())
	relay := s.use(2, g.Disks)
	s.overwrite(relay, 30)
	s.must(errors.Join(relay.Close(), s.site.Source.Start()))
	s.fenced()
	s.must(s.site.Call(s.ctx, serving, nil, "failback", groupName, "--all-steps"))
	s.inStateAt(s.site.Source, "Protected")
	s.judge(s.exported(s.site.Source), head())
}

// storeCompaction leaves a pruned history with pins, which is in packs if the release can compact,
// and a point that the schedule has archived in a folder.
func storeCompaction(s *storedSite) {
	s.start()
	s.serve(s.copied())
	call := func(args ...string) { s.Helper(); s.must(s.site.Call(s.ctx, s.site.Targets[0], nil, args...)) }
	call("retention", "set", groupName, "every=1s,2s=1h")
	var pinned []redoubt.Position
	for i := range 3 {
		s.change(40)
		pinned = append(pinned, s.safe())
		call("retention", "pin", groupName, fmt.Sprint("round", i), s.head().String())
		if i == 0 {
			s.archiveBySchedule(filepath.Join(s.dir, "archive"))
		}
	}
	s.note("pinned", pinned)
	if s.since("0.5.0") {
		s.compactUpTo(s.head())
	}
	s.safe()
}

func checkStoredCompaction(s *storedSite) {
	var pinned []redoubt.Position
	s.recall("pinned", &pinned)
	first, folder := s.site.Targets[0], filepath.Join(s.dir, "archive")
	s.judgeArchived(folder, pinned[0]) // before the site can delete it as expired
	s.startTargets()
	for i, p := range pinned {
		s.judgePoint(s.site.Targets[i], p)
	}
	s.continueReplication()
	last := s.head()
	s.must(s.site.Call(s.ctx, first, nil, "retention", "pin", groupName, "upgraded", last.String()))
	s.must(s.site.Call(s.ctx, first, nil, "retention", "confirm", groupName)) // The timestamps of the writes have jumped.
	s.compactUpTo(last)
	for i, p := range append(pinned, last) {
		s.judgePoint(s.site.Targets[(i+1)%3], p)
	}
	s.must(s.site.Call(s.ctx, first, nil, "archive", "now", groupName, "--at", last.String(), "--keep", "2d", "--wait"))
	s.judgeArchived(folder, last)
}
