package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
)

func TestUpgradeKeepsSafeguards(t *testing.T) {
	u := newSafeguardedUpgrade(t, lastRelease(t))
	u.run(func() {
		stop := u.load(false)
		u.install("redoubtd")
		for _, n := range append(u.site.Targets[:3:3], u.site.Source) {
			u.node(n)
		}
		u.install("redoubt")
		u.must(stop())
	})
}

// A stored site cannot have a bucket in S3, or requests and locks that are still in force.
func TestOldReleasesKeepSafeguards(t *testing.T) {
	for _, r := range readReleases(t) {
		if releasedBefore(t, r.version, "0.3.0") || r.version == lastRelease(t) {
			continue
		}
		t.Run(r.version, func(t *testing.T) {
			u := newSafeguardedUpgrade(t, r.version)
			u.run(func() {
				u.restartUpgraded()
				u.resumeWrites()
				u.change(50)
			})
		})
	}
}

// overflowingJournal is for replicateDamage.
var overflowingJournal = site.Options{JournalMax: "8MiB", Segment: "1MiB", OnFull: "track"}

// safeguardedUpgrade is an encrypted site to which the released programs gave a
// possible-damage warning, an archive, a retention lock, pending requests and an
// event log. Later versions may store these differently, so the checks use only
// what commands show and do.
type safeguardedUpgrade struct {
	*upgrade
	archive *archiveBed // the same site, for the helpers that use the bucket

	// The state before the upgrade.
	clean       redoubt.Position // the last point without the warning
	suspect     redoubt.Position // a later point, which has the warning but no damage
	archived    []*adminv1.ArchivedPoint
	lock        *adminv1.RetentionLock
	unpin       *adminv1.HeldRequest // is approved, and waits for the delay
	settings    *adminv1.HeldRequest // waits for a second approval
	events      []*adminv1.Event
	eventAnchor string
}

func newSafeguardedUpgrade(t *testing.T, version string) *safeguardedUpgrade {
	t.Helper()
	bin, server := installRelease(t, version), s3test.Start(t)
	server.MakeBucket(t, archiveBucket, true)
	o := overflowingJournal
	o.BinDir = bin
	b := newBedWith(t, o, oracle.DefaultMix(),
		redoubt.Disk{ID: 1, Name: "a", Size: 4 << 20}, redoubt.Disk{ID: 2, Name: "b", Size: 1<<20 + 512})
	u := &safeguardedUpgrade{
		upgrade: &upgrade{b, bin},
		archive: &archiveBed{bed: b, server: server, proxy: server.TLSProxy(t), key: b.site.RecoveryKey()},
	}
	u.replicateDamage()

	u.call(nil, append([]string{"archive", "setup"}, u.archive.bucketFlags(archiveBucket+"/site")...)...)
	u.archivePoint(u.clean)
	u.archivePoint(u.suspect)
	u.archived = u.archivedPoints()
	u.addSafeguards()
	return u
}

// addSafeguards locks the retention, makes requests, and exports the event log.
func (u *safeguardedUpgrade) addSafeguards() {
	u.call(nil, "retention", "lock-settings", "--grace", "0s")
	u.call(nil, "retention", "lock", groupName, "14d", "--yes")
	u.lock = u.retention().Lock

	u.makeRequests()

	verified := &adminv1.VerifyEventsResponse{}
	u.call(verified, "events", "verify")
	u.eventAnchor, u.events = verified.Anchor, u.listEvents()
	u.call(nil, "events", "export", filepath.Join(u.dir, "events.json"))
}

// run upgrades the site, checks that nothing has changed, and then finishes with the new
// programs what the released ones began.
func (u *safeguardedUpgrade) run(upgradeSite func()) {
	u.checkUnchanged() // shows that the checks expect what the release does
	upgradeSite()
	last := u.safe()
	u.judgeSource()
	u.checkUnchanged()
	u.checkPoint(last, true)

	// The site can still write to the archive, and the new point builds on the old ones.
	u.archivePoint(last)
	u.checkRestore(u.clean, false)
	u.checkRestore(u.suspect, true)
	u.checkRestore(last, true)

	u.finishRequests()
	u.acceptDamage()
	u.checkEvents()
}

func (u *safeguardedUpgrade) checkUnchanged() {
	u.Helper()
	u.checkKeys()
	u.checkWarning()
	u.checkLock()
	u.checkRequests()
	u.checkEvents()
	if got := u.archivedPoints(); len(got) != 2 || !slices.EqualFunc(got, u.archived, equalMessages) {
		u.Fatalf("the archived points are %v, want the two points %v", got, u.archived)
	}
}

func equalMessages[M proto.Message](a, b M) bool { return proto.Equal(a, b) }

// call runs a command as root on a node. out receives its response, and may be nil.
func (u *safeguardedUpgrade) call(out proto.Message, args ...string) {
	u.Helper()
	u.must(u.site.Call(u.ctx, u.site.Targets[0], out, args...))
}

// replicateDamage raises the warning. It overflows the journal, so that an image has
// the only copy of a write, and damages that write before the catch-up reads it.
func (u *safeguardedUpgrade) replicateDamage() {
	u.change(20)
	u.clean = u.safe()
	u.must(u.site.Call(u.ctx, u.site.Source, nil, "group", "pause", groupName))
	// The sender stops a moment after the pause. After a restart, it cannot ship another write.
	u.must(u.site.Source.Stop(patience))
	u.restartSource()
	disk, data := u.clients()[1], bytes.Repeat(noise(u.bed, 64), 4<<10)
	u.until(func() bool {
		u.must(disk.Write(data, 0, false))
		return u.sourceGroup().GetOverflow() != nil
	})

	u.must(u.site.Source.Stop(patience))
	image, err := os.OpenFile(u.site.Disks[0].Path, os.O_WRONLY, 0)
	u.must(err)
	_, err = image.WriteAt(noise(u.bed, 4096), 0)
	u.must(errors.Join(err, image.Close()))
	u.reconfigure("on_full: track", "on_full: block") // from now on, every write becomes a point
	u.restartSource()
	u.must(u.site.Call(u.ctx, u.site.Source, nil, "group", "resume", groupName))
	u.caughtUp()

	// Writing the data again makes the disk match the model, but the warning stays.
	u.must(u.clients()[1].Write(data, 0, false))
	u.change(20)
	u.suspect = u.safe()
	u.healthIs(u.site.Targets[0], "Warning", "possible-damage")
}

func (u *safeguardedUpgrade) checkWarning() {
	u.Helper()
	for _, n := range u.site.Nodes() {
		u.healthSays(n, "possible-damage", u.clean.String())
	}
	u.checkPoint(u.clean, false)
	u.checkPoint(u.suspect, true)
	u.refusal(u.site.Source, `"exit_code":7`, "verify", groupName)
	u.refused(u.site.Targets[0], "--accept-damage", "failover", "planned", groupName)
}

// checkPoint opens a point, and checks its content and whether it comes with the warning.
func (u *safeguardedUpgrade) checkPoint(p redoubt.Position, wantWarning bool) {
	u.Helper()
	r := &adminv1.TestFailoverResponse{}
	u.call(r, "failover", "test", groupName, "--at", p.String())
	u.judge(r.Export.Disks, p)
	u.call(nil, "failover", "cleanup", groupName, r.Export.Id)
	switch got := strings.Join(r.Warnings, "\n"); {
	case wantWarning && !strings.Contains(got, u.clean.String()):
		u.Fatalf("point %s has the warnings %q, want one of damage after %s", p, got, u.clean)
	case !wantWarning && got != "":
		u.Fatalf("point %s has the warnings %q, want none", p, got)
	}
}

// acceptDamage clears the warning as its hint says.
func (u *safeguardedUpgrade) acceptDamage() {
	u.call(nil, "verify", groupName, "--accept-damage")
	for _, n := range u.site.Nodes() {
		u.wait(n, "the warning to be cleared at "+n.Name, func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if g == nil || slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return r.Code == "possible-damage" }) {
				return fmt.Errorf("health is %v", g.GetHealth())
			}
			return nil
		})
	}
	u.checkPoint(u.suspect, false)
}

// checkKeys checks that all data is encrypted, and that the recovery key decrypts it.
func (u *safeguardedUpgrade) checkKeys() {
	u.Helper()
	u.awaitCurrentKey(u.site.Targets[0])
	keys, proof := &adminv1.GetKeysResponse{}, &adminv1.VerifyRecoveryKeyResponse{}
	u.call(keys, "key", "status")
	u.call(proof, "key", "verify", "--key", u.site.RecoveryKey())
	if !keys.Encrypt || proof.DecryptedShards == 0 {
		u.Fatalf("the keys are %v, and the recovery key's verification returned %v", keys, proof)
	}
}

func (u *safeguardedUpgrade) archivePoint(p redoubt.Position) {
	u.Helper()
	u.call(nil, "archive", "now", groupName, "--at", p.String(), "--keep", "2d", "--wait")
}

func (u *safeguardedUpgrade) archivedPoints() []*adminv1.ArchivedPoint {
	u.Helper()
	r := &adminv1.GetArchiveResponse{}
	u.call(r, "archive", "status", groupName)
	return r.Points
}

// checkRestore restores a point with only the new CLI, the bucket and the recovery key.
func (u *safeguardedUpgrade) checkRestore(p redoubt.Position, wantWarning bool) {
	u.Helper()
	dir := u.TempDir()
	out, err := u.archive.bucketCommand("restore", groupName, "--at", p.String(), "--to", dir).CombinedOutput()
	if err != nil || bytes.Contains(out, []byte("possible-damage")) != wantWarning {
		u.Fatalf("restore of %s: %v; want a possible-damage warning: %t\n%s", p, err, wantWarning, out)
	}
	u.must(u.state.Seek(p))
	for _, d := range u.disks {
		u.must(u.state.Judge(d.ID, filepath.Join(dir, d.Name+".img")))
	}
}

func (u *safeguardedUpgrade) retention() *adminv1.GetRetentionResponse {
	u.Helper()
	r := &adminv1.GetRetentionResponse{}
	u.call(r, "retention", "show", groupName)
	return r
}

// describeLock leaves out which points are locked, because that changes with time.
func describeLock(l *adminv1.RetentionLock) string {
	return fmt.Sprintln(l.GetPeriod().AsDuration(), l.GetFirmPeriod().AsDuration(), l.GetPolicy(), l.GetBy())
}

func (u *safeguardedUpgrade) checkLock() {
	u.Helper()
	got := u.retention().Lock
	if describeLock(got) != describeLock(u.lock) || !proto.Equal(got.GetOldest(), u.lock.GetOldest()) || got.GetPoints() == 0 {
		u.Fatalf("the lock is %v, want %v", got, u.lock)
	}
	u.refused(u.site.Targets[0], "lock", "group", "unprotect", groupName, "--delete-points")
	u.refused(u.site.Targets[0], "grace period", "retention", "unlock", groupName)
}

// as runs a command over the network with the certificate of an operator.
func (u *safeguardedUpgrade) as(name string, args ...string) (string, error) {
	return u.site.Run(u.ctx, append(args, "--server", u.site.Targets[0].Addr, "--identity", filepath.Join(u.dir, name))...)
}

func (u *safeguardedUpgrade) mustAs(name string, args ...string) {
	u.Helper()
	_, err := u.as(name, args...)
	u.must(err)
}

// pending returns the pending requests, oldest first, and checks their number.
func (u *safeguardedUpgrade) pending(want int) []*adminv1.HeldRequest {
	u.Helper()
	requests := u.heldRequests(u.site.Targets[0])
	if len(requests) != want {
		u.Fatalf("the pending requests are %v, want %d", requests, want)
	}
	return requests
}

// makeRequests turns on the delay and approvals, and leaves one request waiting for each.
func (u *safeguardedUpgrade) makeRequests() {
	n := u.site.Targets[0]
	for _, name := range []string{"alice", "bob"} {
		u.must(u.site.Issue(u.ctx, "operator", name, filepath.Join(u.dir, name)))
	}
	u.mustAs("alice", "safeguards", "set", "--delay", "7d", "--approvers", "alice,bob")
	u.mustAs("bob", "approve", u.pending(1)[0].Id)
	u.requestsEnd(n, "SetSafeguards done")

	u.call(nil, "retention", "pin", groupName, "nightly", u.clean.String())
	u.mustAs("alice", "retention", "unpin", groupName, "nightly")
	u.mustAs("bob", "approve", u.pending(1)[0].Id)
	u.refused(n, "waits for approval", "retention", "lock-settings", "--max", "30d")
	u.mustAs("alice", "approve", u.pending(2)[1].Id)
	requests := u.pending(2)
	u.unpin, u.settings = requests[0], requests[1]
}

// describeRequest leaves out the summary, which may be reworded, and what changes with time.
func describeRequest(r *adminv1.HeldRequest) string {
	return fmt.Sprintln(r.Id, r.Method, r.Object, r.By, r.Created.AsTime(), r.Agreed)
}

func (u *safeguardedUpgrade) checkRequests() {
	u.Helper()
	describe := func(r *adminv1.HeldRequest) string {
		return fmt.Sprintln(describeRequest(r), r.State, r.MayApprove, r.ApprovalsMissing)
	}
	got := u.pending(2)
	for i, want := range []*adminv1.HeldRequest{u.unpin, u.settings} {
		if describe(got[i]) != describe(want) {
			u.Fatalf("the request is %v, want %v", got[i], want)
		}
	}
	if delay := got[0].Due.AsTime().Sub(got[0].Created.AsTime()); delay.Round(time.Hour) != 7*24*time.Hour {
		u.Fatalf("the request is due after %s, want 7 days: %v", delay, got[0])
	}
}

// finishRequests cancels one request and approves the other, and checks the effects.
func (u *safeguardedUpgrade) finishRequests() {
	n := u.site.Targets[0]
	u.mustAs("bob", "request", "cancel", u.unpin.Id)
	u.mustAs("bob", "approve", u.settings.Id)
	u.requestsEnd(n, "UnpinPoint cancelled", "SetLockSettings done")
	if pins := u.retention().Pins; len(pins) != 1 || pins[0].Name != "nightly" || pins[0].Position.GetLsn() != uint64(u.clean.LSN) {
		u.Fatalf("the pins are %v, want nightly at %s", pins, u.clean)
	}
	u.refusal(n, "30d", "retention", "lock", groupName, "31d", "--yes")

	// A new request needs the same approvers and the same delay.
	u.mustAs("alice", "retention", "unpin", groupName, "nightly")
	if r := u.pending(1)[0]; !slices.Equal(r.MayApprove, []string{"operator/bob"}) || r.ApprovalsMissing != 1 || time.Until(r.Due.AsTime()) < 6*24*time.Hour {
		u.Fatalf("the new request is %v, want it to wait for bob and for 7 days", r)
	}
}

// listEvents returns the whole event log, oldest first.
func (u *safeguardedUpgrade) listEvents() []*adminv1.Event {
	u.Helper()
	r := &adminv1.ListEventsResponse{}
	u.call(r, "events", "--limit", "1000")
	return r.Events
}

// checkEvents checks that the log is intact and begins with the release's events, and
// that the release's export still verifies.
func (u *safeguardedUpgrade) checkEvents() {
	u.Helper()
	u.call(nil, "events", "verify", "--anchor", u.eventAnchor)
	u.call(nil, "events", "verify", "--anchor", u.eventAnchor, filepath.Join(u.dir, "events.json"))
	got := u.listEvents()
	if len(u.events) == 0 || len(got) < len(u.events) {
		u.Fatalf("the log has %d events, and had %d", len(got), len(u.events))
	}
	for i, want := range u.events {
		if !proto.Equal(got[i], want) {
			u.Fatalf("event %d is %v, want %v", want.Seq, got[i], want)
		}
	}
}
