package archiver

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
	"github.com/redoubt-dr/redoubt/policy"
)

// The subtests share one server, because it takes long to start.
func TestArchiver(t *testing.T) { s3test.Each(t, testArchiver) }

func testArchiver(t *testing.T, server *s3test.Server) {
	server.MakeBucket(t, "locked", true)
	server.MakeBucket(t, "unlocked", false)
	for name, test := range map[string]func(*site){
		"setup": testSetup, "idle": testIdleGroup, "failing": testFailingGroups, "bookmark": testStaleBookmark, "requests": testRequests,
		"damage": testDamage, "rotation": testRotation, "rebuilt": testRebuiltSite, "expiry": testExpiry, "late": testLateUpload,
		"rollback": testRollback, "other": testArchiveOfOtherSite, "possible-damage": testPossibleDamage,
		"refused": testRefusedManifest, "emptied": testEmptiedBucket, "unprotected": testUnprotectedGroup,
	} {
		t.Run(name, func(t *testing.T) { test(newSite(t, server, "locked/"+name)) })
	}
}

func testSetup(s *site) {
	s.write("g")
	s.warns("g", "missing")
	for name, change := range map[string]func(*adminv1.SetArchiveRequest){
		"no Object Lock":    func(r *adminv1.SetArchiveRequest) { r.Url = s.proxy.URL + "/unlocked" },
		"a wrong secret":    func(r *adminv1.SetArchiveRequest) { r.SecretKey = "wrong" },
		"no credentials":    func(r *adminv1.SetArchiveRequest) { r.AccessKey = "" },
		"no URL":            func(r *adminv1.SetArchiveRequest) { r.Url = "" },
		"a lock of decades": func(r *adminv1.SetArchiveRequest) { r.MaxKeep = durationpb.New(20 * 365 * day) },
		"a tiny rate":       func(r *adminv1.SetArchiveRequest) { r.Rate = 1 },
		"a short key":       func(r *adminv1.SetArchiveRequest) { r.ArchiveKey = []byte("short") },
	} {
		r := s.request()
		change(r)
		if _, err := s.a.Set(s.Context(), r); err == nil || s.a.Archive() != nil {
			s.Fatalf("a setup with %s was accepted", name)
		}
	}
	r := s.request()
	r.MaxKeep = durationpb.New(30 * day)
	s.setUp(r)
	for want, r := range map[string]*adminv1.SetArchiveRequest{
		"when the URL":       {Url: r.Url + "/other", Region: r.Region},
		"region":             {Url: r.Url, Region: "elsewhere"},
		"addressing":         {Url: r.Url, Addressing: "host"},
		"CA changes":         {Url: r.Url, Ca: []byte("another")},
		"keeps and replaces": {Url: r.Url, AccessKey: "another"},
	} {
		r.KeepCredentials = true
		if _, err := s.a.Set(s.Context(), r); err == nil || !strings.Contains(err.Error(), want) {
			s.Errorf("keeping the credentials: got %v, want %q", err, want)
		}
	}
	s.setUp(&adminv1.SetArchiveRequest{Url: r.Url, KeepCredentials: true}) // The uploads below use them.
	if bytes.Contains(s.Catalog().Document(settingsTable.Kind, single).Body, []byte(s3test.SecretKey)) {
		s.Error("the catalog has the secret in clear")
	}
	s.after(0)
	s.warns("g", "limited")
	key, points := s.stored()
	if len(points) != 1 || points[0].Until.After(time.Now().Add(31*day)) {
		s.Fatalf("want one point that is locked for the maximum of 30 days, got %+v", points)
	}

	_, err := s.a.Remove(s.Context())
	s.must(err)
	removed, err := s.a.readSettings()
	s.must(err)
	if x, err := s.a.unseal(&removed.Value); err != nil || x.Credentials.SecretKey != "" {
		s.Errorf("the credentials were kept, or the key was not: %v", err)
	}
	s.write("g")
	if n := s.uploads(func() { s.after(day) }); n != 0 {
		s.Errorf("%d bytes were uploaded after the removal", n)
	}
	s.setUp(s.request())
	s.after(0)
	if again, points := s.stored(); again != key || len(points) != 2 || s.status("g").Points != 2 || s.a.Archive().MaxKeep.AsDuration() != 30*day {
		s.Errorf("the second setup did not continue the archive: %v", s.status("g"))
	}
}

func testIdleGroup(s *site) {
	s.setUp(s.request())
	s.write("g")
	s.after(0)
	before := s.proxy.Traffic().Requests
	if s.after(0); s.proxy.Traffic().Requests != before {
		s.Error("requests were sent although nothing was due")
	}
	first := s.status("g").Newest
	if s.after(day); s.status("g").Newest.Id != first.Id {
		s.Error("the point of an idle group was archived again on the next day")
	}
	for range 4 {
		if n := s.uploads(func() { s.after(30 * day) }); n > diskSize/8 {
			s.Errorf("an idle group uploaded %d bytes", n)
		}
		// The verification has compared this date with the locks in the bucket.
		if st := s.status("g"); st.Points != 1 || st.Newest.LockedUntil.AsTime().Before(s.now().Add(81*day)) || s.now().Sub(st.Verified.AsTime()) > time.Hour {
			s.Errorf("the point of an idle group is not kept locked: %v", st)
		}
		s.warns("g")
	}
	s.set(func() { s.schedule.Keep += day })
	s.after(day)
	s.set(func() { s.schedule.Keep -= day })
	s.after(day)
	s.set(func() { s.schedule = policy.Archive{} })
	s.after(8 * day)
	s.warns("g")
	var alerts []string
	for _, e := range s.events {
		if slices.Contains(e.Codes, events.CodeProtectionReduced) {
			alerts = append(alerts, e.Action)
		}
	}
	if want := []string{"reduce", "stop"}; !slices.Equal(alerts, want) {
		s.Errorf("the changes of the schedule raised the alerts %q, want %q", alerts, want)
	}
}

func testFailingGroups(s *site) {
	s.setUp(s.request())
	s.broken = "g0"
	for i := range 2 * maxUploads {
		s.write(redoubt.GroupID(fmt.Sprint("g", i)))
	}
	s.after(0)
	s.warns("g0") // One failure is no reason yet.
	for range maxFailures + 2 {
		s.after(2 * time.Hour)
	}
	s.warns("g0", "failing")
	s.warns("g5")
	if _, points := s.stored(); len(points) != 2*maxUploads-1 {
		s.Errorf("%d groups were archived, want all but one", len(points))
	}
	if n := len(slices.DeleteFunc(slices.Clone(s.events), func(e events.Event) bool { return e.Outcome != events.Failed })); n != maxFailures {
		s.Errorf("%d failures are in the event log, want %d", n, maxFailures)
	}
	s.set(func() { s.broken = "" })
	s.after(2 * time.Hour)
	s.warns("g0")

	s.proxy.Inject(s3test.Every(1, s3test.Denied))
	s.write("g0")
	for range maxFailures {
		s.after(day)
	}
	s.warns("g0", "failing", "unverified", "upkeep")
	s.proxy.Inject(nil)
	s.setUp(s.request()) // New credentials are tried at once.
	s.after(0)
	s.warns("g0")
}

func testLateUpload(s *site) {
	s.setUp(s.request())
	s.write("g")
	s.proxy.Inject(s3test.Every(1, s3test.Hang))
	s.must(s.scheduler.round(s.Context()))
	s.set(func() { s.offset = day })
	s.warns("g")
	s.set(func() { s.offset = 3 * day })
	s.warns("g", "late")
	s.scheduler.stop()
	s.proxy.Inject(nil)
	s.after(0)
	s.warns("g")
}

func testStaleBookmark(s *site) {
	s.setUp(s.request())
	s.schedule.At, s.app = "latest-app", 1
	for range 3 + maxFailures {
		s.write("g")
		s.after(day)
	}
	s.warns("g", "failing")
	s.write("g")
	g, _ := s.Catalog().Group("g")
	s.set(func() { s.app = g.Committed.LSN })
	s.after(day)
	if s.warns("g"); s.status("g").Points != 2 {
		s.Errorf("want the two bookmarks, got %v", s.a.Points("g"))
	}
}

func testRequests(s *site) {
	s.setUp(s.request())
	s.schedule = policy.Archive{}
	s.write("g")
	request := func(lsn int, keep time.Duration) error {
		_, err := s.a.Request(s.Context(), "g", redoubt.Position{Epoch: 1, LSN: redoubt.LSN(lsn)}, s.now(), keep, "operator/ann", false)
		return err
	}
	for _, keep := range []time.Duration{0, -day, defaultMaxKeep + day} {
		if err := request(1, keep); !errors.Is(err, redoubt.ErrInvalid) {
			s.Errorf("a period of %s: %v", keep, err)
		}
	}
	for i := range 2 * maxRequests { // Repeated requests count once.
		s.must(request(1+i/2, 7*day))
	}
	if err := request(maxRequests+1, day); !errors.Is(err, redoubt.ErrState) {
		s.Errorf("one request too many: %v", err)
	}
	if s.after(0); s.status("g").Points != maxRequests {
		s.Errorf("got %v", s.status("g"))
	}
	s.set(func() { s.broken = "g" })
	s.must(request(20, day))
	for range maxFailures {
		s.after(2 * time.Hour)
	}
	if st := s.status("g"); len(st.Queued) != 0 || st.Error == "" {
		s.Errorf("a failing request was not given up: %v", st)
	}
	s.warns("g", "abandoned")
	s.set(func() { s.broken = "" })
	s.must(request(21, day))
	s.after(0)
	s.warns("g")
}

func testDamage(s *site) {
	s.setUp(s.request())
	s.write("g")
	s.after(0)
	s.proxy.Inject(func(r *http.Request) s3test.Fault {
		var from, to int
		_, _ = fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to)  // Many requests have no range.
		if strings.Contains(r.URL.Path, "/packs/") && to-from > diskSize/8 { // Only a verification reads the data.
			return s3test.Corrupt
		}
		return s3test.None
	})
	s.set(func() { s.schedule = policy.Archive{} }) // An upload would repair the damage at once.
	s.after(day)
	s.warns("g", "damaged")
	s.proxy.Inject(nil)
	s.after(day)
	s.warns("g", "damaged")
	s.set(func() { s.schedule = policy.Archive{At: "latest", Every: day, Keep: 90 * day} })
	if n := s.uploads(func() { s.after(0) }); n < diskSize {
		s.Errorf("only %d bytes were uploaded again", n)
	}
	if s.warns("g"); s.status("g").Newest.Damaged {
		s.Error("the damaged copy is still listed")
	}
}

func testRotation(s *site) {
	s.setUp(s.request())
	s.write("g")
	s.after(0)
	s.rotate()
	s.after(0)
	if _, points := s.stored(); len(points) != 1 || s.a.Archive().RecoveryKey != s.recovery.Recipient().Fingerprint() {
		s.Errorf("the new recovery key opens %d points", len(points))
	}
}

func testRebuiltSite(old *site) {
	old.setUp(old.request())
	old.write("g")
	old.after(0)
	key, _ := old.stored()
	s := newSite(old.T, old.server, old.bucket)
	r := s.request()
	r.ArchiveKey = key[:]
	s.setUp(r)
	s.write("g")
	if n := s.uploads(func() { s.after(0) }); n > diskSize/8 {
		s.Errorf("%d bytes were uploaded for the same content", n)
	}
	if _, points := s.stored(); len(points) != 2 {
		s.Errorf("the new site's recovery key opens %d points, want those of both sites", len(points))
	}
}

// Locks are real, so the site's clock is set back to make them end within seconds.
func testExpiry(s *site) {
	s.setUp(s.request())
	s.schedule = policy.Archive{}
	s.write("g")
	s.write("g")
	for lsn := range redoubt.LSN(2) {
		s.set(func() { s.offset = 20*time.Second - time.Minute })
		_, err := s.a.Request(s.Context(), "g", redoubt.Position{Epoch: 1, LSN: lsn + 1}, s.written[lsn+1], time.Minute, "", false)
		s.must(err)
		s.after(0)
	}
	_, points := s.stored()
	if len(points) != 2 {
		s.Fatalf("the bucket has %d points, want 2: %v", len(points), s.status("g"))
	}
	s.must(uptime.Sleep(s.Context(), time.Until(points[1].Until)+2*time.Second))
	s.proxy.Inject(func(r *http.Request) s3test.Fault { // The bucket is full.
		if r.Method == http.MethodPut && !r.URL.Query().Has("retention") {
			return s3test.Denied
		}
		return s3test.None
	})
	s.after(2 * day)
	if _, points = s.stored(); len(points) != 1 || points[0].Position.LSN != 2 || s.status("g").Points != 1 {
		s.Errorf("want only the newest point, got %+v", points)
	}
	s.warns("g")
}

func TestRecordIsBounded(t *testing.T) {
	var r record
	now := time.Now()
	for i := range 2 * maxPoints {
		at, keep := now.Add(time.Duration(i)*time.Hour), 60*day
		if i == 0 {
			keep = 3000 * day
		}
		r.add(point{ID: fmt.Sprint(i), Position: redoubt.Position{Epoch: 1, LSN: redoubt.LSN(i)}, Time: at, Until: at.Add(keep)}, at)
	}
	if len(r.Points) != maxPoints || r.Points[0].ID != "0" || r.newest().ID != fmt.Sprint(2*maxPoints-1) {
		t.Errorf("%d points from %s to %s", len(r.Points), r.Points[0].ID, r.newest().ID)
	}
}

func testPossibleDamage(s *site) {
	s.setUp(s.request())
	s.write("g")
	s.write("damaged")
	s.after(0)
	_, points := s.stored()
	if len(points) != 2 {
		s.Fatalf("the bucket has %d points, want 2", len(points))
	}
	for _, p := range points {
		if p.PossibleDamage != (p.Group == "damaged") {
			s.Errorf("the point of group %s has PossibleDamage = %v", p.Group, p.PossibleDamage)
		}
	}
}
