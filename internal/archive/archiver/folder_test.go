package archiver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/archive/recovery"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// These tests archive to a folder, which needs no server and lets them damage objects.
func newFolderSite(t *testing.T) *site {
	s := newSite(t, nil, t.TempDir())
	s.setUp(folderRequest(s.bucket))
	return s
}

func folderRequest(dir string) *adminv1.SetArchiveRequest {
	return &adminv1.SetArchiveRequest{Url: dir, VerifyEvery: durationpb.New(0), MaxKeep: durationpb.New(1000 * day)}
}

func position(lsn redoubt.LSN) redoubt.Position { return redoubt.Position{Epoch: 1, LSN: lsn} }

// lists checks the points and marks that a computer without a site finds.
func (s *site) lists(want string) []recovery.Point {
	s.Helper()
	b, err := archive.Connect(archive.Config{URL: s.bucket})
	s.must(err)
	s.Cleanup(b.Close)
	points, err := recovery.List(s.Context(), b, s.recovery, "g")
	s.must(err)
	var got []string
	for _, p := range points {
		got = append(got, p.Position.String()+map[archive.Marks]string{{Suspect: true}: " suspect", {Damaged: true}: " damaged"}[p.Marks])
	}
	if strings.Join(got, ", ") != want {
		s.Fatalf("the archive lists %q, want %s: %v", got, want, s.status("g"))
	}
	return points
}

func (s *site) archiveNow(lsn redoubt.LSN, full bool) {
	_, err := s.a.Request(s.Context(), "g", position(lsn), s.now(), day, "operator/ann", full)
	s.must(err)
	s.after(0)
}

func TestLostObjectIsUploadedAgain(t *testing.T) {
	for name, damage := range map[string]func(string, int64) error{
		"deleted":     func(file string, _ int64) error { return os.Remove(file) },
		"truncated":   func(file string, size int64) error { return os.Truncate(file, size-1) },
		"overwritten": func(file string, size int64) error { return os.WriteFile(file, make([]byte, size), 0o600) },
	} {
		for i := range 3 { // the chunks, the nodes and the pack table
			t.Run(fmt.Sprint(name, i), func(t *testing.T) {
				s := newFolderSite(t)
				s.write("g")
				s.after(0)
				files, err := filepath.Glob(s.bucket + "/*/packs/*")
				s.must(err)
				info, err := os.Stat(files[i])
				s.must(errors.Join(err, os.Chmod(files[i], 0o600)))
				s.must(damage(files[i], info.Size()))
				s.pruned = 1
				s.archiveNow(257, false) // It has the content of the first point.
				p := s.lists("1:1 damaged, 1:257")[1]
				_, err = p.Archive.Verify(s.Context(), p.Point, archive.VerifyOptions{})
				s.must(err)
				if s.warns("g", "damaged"); strings.Contains(s.status("g").Damage, "locked") {
					t.Errorf("a folder has no locks: %s", s.status("g").Damage)
				}
			})
		}
	}
}

func TestOlderPointIsRepaired(t *testing.T) {
	for _, silent := range []bool{false, true} {
		s := newFolderSite(t)
		s.schedule.Keep = 900 * day
		s.write("g")
		s.after(0)
		first := s.lists("1:1")[0]
		files, err := filepath.Glob(s.bucket + "/*/packs/*")
		s.must(err)
		s.schedule = policy.Archive{}
		s.write("g")
		s.archiveNow(2, true)
		for _, file := range files {
			info, err := os.Stat(file)
			if s.must(err); !silent {
				s.must(os.Remove(file))
			} else if info.Size() > diskSize { // Only reading the data finds this.
				s.must(errors.Join(os.WriteFile(file, make([]byte, info.Size()), 0o600), os.Chtimes(file, time.Time{}, info.ModTime())))
			}
		}
		r := folderRequest(s.bucket)
		r.VerifyEvery, s.broken = durationpb.New(day), "g"
		s.setUp(r)
		s.after(0)
		s.after(day)
		s.lists("1:1 damaged, 1:2")
		s.broken = ""
		s.after(day)
		points := s.lists("1:1, 1:2")
		_, err = points[0].Archive.Verify(s.Context(), points[0].Point, archive.VerifyOptions{})
		if warnings := recovery.Warnings(points, timeline.PointSpec{}, points[1]); err != nil || !points[0].Until.Equal(first.Until) || warnings != nil {
			t.Errorf("the point is kept until %s, want %s; %v, %q", points[0].Until, first.Until, err, warnings)
		}
		s.after(day)
		s.warns("g")
	}
}

func TestArchiveInSubfolderIsNamed(t *testing.T) {
	s := newFolderSite(t)
	b, err := archive.Connect(archive.Config{URL: filepath.Dir(s.bucket)})
	s.must(err)
	if _, err = archive.Keys(t.Context(), b, s.recovery); !strings.Contains(redoubt.Hint(err), s.bucket) {
		t.Errorf("%v; %s", err, redoubt.Hint(err))
	}
}

func TestFullUpload(t *testing.T) {
	s := newFolderSite(t)
	s.write("g")
	s.after(0)
	s.archiveNow(1, true)
	if p := s.lists("1:1, 1:1"); p[1].Uploaded < diskSize || p[1].Until.Before(p[0].Until) || s.status("g").Newest.Id != p[1].ID {
		t.Errorf("the second copy does not replace the first: %+v", p)
	}
}

func TestSuspicionIsArchived(t *testing.T) {
	for state, want := range map[string]string{"forgotten": "1:1, 1:2 suspect, 1:3 suspect, 1:4", suspicion.Dismissed: "1:1, 1:2, 1:3, 1:4", suspicion.Resolved: "1:1, 1:2 suspect, 1:3 suspect, 1:4 suspect"} {
		s := newFolderSite(t)
		s.write("g")
		s.write("g")
		s.after(0)
		g, _ := s.Catalog().Group("g")
		s.must(suspicion.Update(s.Context(), s, &g, func(l suspicion.List) (suspicion.List, error) {
			return l.Add(&g, suspicion.Suspicion{Suspicion: timeline.Suspicion{Clean: position(1), Onset: position(2)}, CleanTime: s.written[1].UnixNano(), Detected: s.now(), Pinned: true}), nil
		}))
		s.after(0)
		s.lists("1:1, 1:2 suspect")
		s.write("g")
		s.after(day)
		points, spec := s.lists("1:1, 1:2 suspect, 1:3 suspect"), timeline.PointSpec{Clean: true}
		p, err := recovery.Choose(points, spec)
		if s.must(err); p.Position != position(1) || !strings.Contains(fmt.Sprint(recovery.Warnings(points, spec, p)), "estimate") {
			t.Errorf("latest-clean is %s, or is not called an estimate", p.Position)
		}
		_, err = suspicion.Close(s.Context(), s, &g, 1, state, "ann", s.now())
		if s.must(err); state == "forgotten" {
			err = suspicion.Update(s.Context(), s, &g, func(suspicion.List) (suspicion.List, error) { return nil, nil })
		}
		s.must(err)
		s.write("g")
		s.after(day)
		s.lists(want)
	}
}

func TestPointGetsItsLongestKeep(t *testing.T) {
	s := newFolderSite(t)
	s.schedule = policy.Archive{At: "latest", Every: day, Keep: 7 * day, Counts: [4]int{7, 0, 2, 3}}
	s.offset = time.Until(time.Date(time.Now().Year()+1, time.January, 30, 12, 0, 0, 0, time.UTC))
	for i, days := range []int{1000, 7, 62, 7} {
		s.write("g")
		s.after(time.Duration(min(i, 1)) * day)
		if got := s.status("g").Newest.LockedUntil.AsTime().Sub(s.now()).Round(day); got != time.Duration(days)*day {
			t.Errorf("point %d is locked for %d days, want %d", i+1, got/day, days)
		}
	}
	s.lists("1:1, 1:2, 1:3, 1:4")
	s.warns("g", "limited")
}

func TestTiersOverYears(t *testing.T) {
	for text, want := range map[string]string{
		"{keep_daily: 3, keep_weekly: 2, keep_monthly: 2, keep_yearly: 2}": "310101 320101 320201 320301 320308 320315 320318 320319 320320",
		"{keep_monthly: 3}": "320101 320201 320301",
	} {
		p, err := policy.Parse([]byte("name: p\narchive: " + text))
		if err != nil {
			t.Fatal(err)
		}
		var r record
		schedule, end := p.Archive(), time.Date(2032, time.March, 20, 18, 0, 0, 0, time.UTC)
		for now := end.AddDate(-3, 0, 0); now.Before(end); now = now.Add(12 * time.Hour) {
			if r.due(&catalog.Group{}, schedule, now) {
				keep := r.keepFor(request{Keep: schedule.Keep, Requested: now}, schedule, policy.MaxArchiveKeep, func(point) bool { return false })
				r.add(point{ID: now.Format("060102"), Position: position(redoubt.LSN(now.Unix())), Time: now, Chosen: now, Until: now.Add(keep)}, now)
				r.Current = now
			}
		}
		var got []string
		for _, p := range r.kept(end) {
			got = append(got, p.ID)
		}
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s keeps %s, want %s", text, got, want)
		}
	}
}

func TestMovedArchive(t *testing.T) {
	s := newFolderSite(t)
	s.write("g")
	s.after(0)
	moved := filepath.Join(t.TempDir(), "moved")
	s.must(os.Rename(s.bucket, moved))
	s.after(time.Minute)
	s.warns("g", "upkeep")
	if _, err := s.a.VerifyKey(s.Context()); err == nil {
		t.Error("the key was approved without the archive")
	}
	s.bucket = moved
	s.setUp(folderRequest(moved))
	s.after(0)
	s.lists("1:1")
	s.warns("g")

	needsOldKey := func() bool {
		return strings.Contains(fmt.Sprint(s.a.OldKeys(s.recovery.Recipient().Fingerprint())), "archive in "+moved)
	}
	s.setUp(folderRequest(t.TempDir()))
	before := needsOldKey()
	if s.rotate(); before || !needsOldKey() {
		t.Error("the earlier archive must be named after the rotation, and only then")
	}
	if s.setUp(folderRequest(moved)); needsOldKey() {
		t.Error("the archive is still named after the site has returned to it")
	}
	s.lists("1:1")
}

func TestSeveralArchivesOfOneKey(t *testing.T) {
	first := newFolderSite(t)
	second, rebuilt := newSite(t, nil, first.bucket), newSite(t, nil, first.bucket)
	second.recovery = first.recovery
	r := folderRequest(first.bucket)
	second.setUp(r)
	for _, s := range []*site{first, second} {
		s.write("g")
		s.after(0)
	}
	keys, err := archive.Keys(t.Context(), first.scheduler.conn.bucket, first.recovery)
	first.must(err)
	r.ArchiveKey, r.OtherArchiveKeys = keys[0][:], [][]byte{keys[1][:]}
	rebuilt.setUp(r)
	points := rebuilt.lists("1:1, 1:1")
	_, hint, _ := strings.Cut(fmt.Sprint(recovery.Warnings(points, timeline.PointSpec{Position: position(1)}, points[1])), "--at ")
	at, _, _ := strings.Cut(hint, " ")
	spec, err := timeline.ParsePoint(at)
	first.must(err)
	if p, _ := recovery.Choose(points, spec); p.ID != points[0].ID {
		t.Errorf("--at %s does not select the earlier point with the same position", at)
	}
}

// A copy has no locks, so cleaning must neither rely on them nor delete the newest marks.
func TestCopiedArchive(t *testing.T) {
	s := newFolderSite(t)
	s.write("g")
	s.after(0)
	for _, suspect := range []bool{false, true} {
		s.must(s.scheduler.conn.UpdateMarks(s.Context(), "g", func(p *archive.Point) { p.Suspect = suspect }))
	}
	copied := t.TempDir()
	s.must(os.CopyFS(copied, os.DirFS(s.bucket)))
	files := func(kind string) []string {
		all, err := filepath.Glob(copied + "/*/" + kind + "/*")
		s.must(err)
		return all
	}
	for _, f := range files("*") {
		s.must(os.Chtimes(f, time.Time{}, time.Now().Add(-day)))
	}
	s.bucket, s.schedule = copied, policy.Archive{}
	s.setUp(folderRequest(copied))
	s.after(0)
	if s.lists("1:1 suspect"); len(files("documents")) != 1 || len(s.a.Points("g")) != 0 {
		t.Errorf("the copy has the documents %q, and the site counts %v as its points", files("documents"), s.a.Points("g"))
	}
	s.must(os.Truncate(files("points")[0], 20))
	if s.after(day); len(files("packs")) != 3 {
		t.Error("the packs of an unreadable point were deleted")
	}
}
