package events

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// site is the real catalog without Raft.
type site struct {
	mu      sync.Mutex
	machine *catalog.StateMachine
	index   uint64
}

func newSite() *site { return &site{machine: catalog.NewStateMachine()} }

func (s *site) Catalog() *catalog.Catalog     { return s.machine.Catalog() }
func (s *site) Barrier(context.Context) error { return nil }

func (s *site) Amend(_ context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	docs, err := decide(s.Catalog())
	if err != nil || len(docs) == 0 {
		return err
	}
	s.index++
	_, err = catalog.DecodeOutcome(s.machine.Apply(s.index, catalog.Envelope{Serial: s.index, Floor: s.index, Cmd: catalog.PutDocuments{Documents: docs}}))
	return err
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *site) put(t testing.TB, docs ...catalog.Document) {
	t.Helper()
	must(t, s.Amend(t.Context(), func(*catalog.Catalog) ([]catalog.Document, error) { return docs, nil }))
}

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// fill appends n events in batches.
func (s *site) fill(t testing.TB, n, batch int, keep bound, text string) *site {
	for done := 0; done < n; done += batch {
		var list []Event
		for i := done; i < min(done+batch, n); i++ {
			list = append(list, Event{Time: epoch.Add(time.Duration(i) * 1000003 * time.Microsecond), Node: "t1", Person: fmt.Sprint("operator/p", i%7), Kind: Kinds()[i%3],
				Action: "AddBookmark", Object: fmt.Sprint("group/g", i%1000), New: fmt.Sprint("name=b", i*7919), Outcome: OK, Text: text})
		}
		docs, err := load(s.Catalog()).append(list, keep)
		must(t, err)
		s.put(t, docs...)
	}
	return s
}

func TestAPersonsEventsIncludeTheirRuns(t *testing.T) {
	s := newSite()
	docs, err := load(s.Catalog()).append([]Event{
		{Time: epoch, Node: "t1", Kind: KindJob, Object: "group/g", Person: ForRun("shop/1", "operator/ann@example.org")},
		{Time: epoch, Node: "t1", Kind: KindJob, Object: "group/g", Person: ForRun("shop/2", "uid 0")},
	}, siteBound)
	must(t, err)
	s.put(t, docs...)
	for person, want := range map[string]int{"ann@example.org": 1, "operator/ann@example.org": 1, "root": 1, "bob": 0} {
		if got := Read(s.Catalog(), Query{Person: person}).Events; len(got) != want {
			t.Errorf("%s has %d events, want %d", person, len(got), want)
		}
	}
}

func TestQueriesAgreeWithAScan(t *testing.T) {
	s := newSite().fill(t, 2500, 7, siteBound, "bad \xff byte")
	all := slices.Collect(All(s.Catalog(), Query{}))
	if len(all) != 2500 || all[2499].Seq != 2500 || all[1].Prev != all[0].Hash || all[0].Text != `bad \xff byte` || s.Catalog().DocumentRevision() != 0 {
		t.Fatalf("%d events, the first is %+v, revision %d", len(all), all[0], s.Catalog().DocumentRevision())
	}
	for want, q := range map[int]Query{3: {Object: "g5"}, 1: {Object: "group/g5", Kinds: []string{KindJob}}, 357: {Person: "p3"},
		0: {Outcome: Denied}, 99: {After: 500, Before: 600}, 100: {Since: all[1000].Time, Until: all[1100].Time}} {
		forward := slices.Collect(All(s.Catalog(), q))
		q.Backward = true
		backward := slices.Collect(All(s.Catalog(), q))
		slices.Reverse(backward)
		if len(forward) != want || !slices.EqualFunc(forward, backward, func(a, b Event) bool { return a.Hash == b.Hash }) {
			t.Errorf("%+v finds %d and %d events, want %d", q, len(forward), len(backward), want)
		}
	}
}

func TestTheLogIsBounded(t *testing.T) {
	keep := bound{events: 10_000, bytes: 1 << 30}
	log := load(newSite().fill(t, 20_000, MaxBatch, keep, "").Catalog())
	r := log.verify(nil, keep)
	if n := r.Last.Seq - r.First + 1; len(r.Problems) > 0 || n < keep.events || n > keep.events+(trimPages+1)*pageEvents {
		t.Errorf("%d events are left: %v", n, r.Problems)
	}
	if r := log.verify(nil, siteBound); len(r.Problems) == 0 {
		t.Error("a log that was trimmed before it was full verifies")
	}
}

func TestTamperingIsDetected(t *testing.T) {
	without := func(d catalog.Document) catalog.Document { d.Body = nil; return d }
	for name, tamper := range map[string]func(*site, stored){
		"changed": func(s *site, log stored) {
			var c codec
			p, _ := parsePage(log.pages[1].Body)
			list, _ := c.open(&p)
			list[3].Person = "operator/mallory"
			log.pages[1].Body, _, _ = c.encode(list)
			s.put(t, log.pages[1])
		},
		"reordered": func(s *site, log stored) {
			log.pages[0].Body, log.pages[1].Body = log.pages[1].Body, log.pages[0].Body
			s.put(t, log.pages[:2]...)
		},
		"start removed":  func(s *site, log stored) { s.put(t, without(log.pages[0])) },
		"middle removed": func(s *site, log stored) { s.put(t, without(log.pages[1])) },
		"end and head removed": func(s *site, log stored) {
			s.put(t, without(log.pages[2]), without(log.head))
			s.fill(t, 1, 1, siteBound, "")
		},
		"rewritten": func(s *site, _ stored) {
			forged := newSite().fill(t, 1200, 100, siteBound, "forged")
			s.machine, s.index = forged.machine, forged.index
		},
	} {
		s := newSite().fill(t, 1100, 100, siteBound, "")
		w := &Witness{Cluster: s, FS: vfs.OS, Path: t.TempDir() + "/anchor"}
		w.advance()
		if r := w.Verify(nil); len(r.Problems)+len(r.Notes) > 0 {
			t.Fatalf("intact log: %+v", r)
		}
		tamper(s, load(s.Catalog()))
		w.advance()
		r := w.Verify(nil)
		if len(r.Problems) == 0 {
			t.Errorf("%s: not detected", name)
		}
		docs, err := Append(s.Catalog(), []Event{Acceptance("operator/ann", "restored", r.Problems)})
		must(t, err)
		s.put(t, docs...)
		must(t, w.Reset())
		if r := w.Verify(nil); len(r.Problems) > 0 || len(r.Notes) != 1 {
			t.Errorf("%s: after accepting: %+v", name, r)
		}
	}
}

func export(t *testing.T, s *site, write func(io.Writer, iter.Seq2[*adminv1.Event, error]) (string, error)) (text, anchor string) {
	var b bytes.Buffer
	anchor, err := write(&b, func(yield func(*adminv1.Event, error) bool) {
		for e := range All(s.Catalog(), Query{}) {
			if !yield(e.Proto(), nil) {
				return
			}
		}
	})
	must(t, err)
	return b.String(), anchor
}

func TestExports(t *testing.T) {
	s := newSite().fill(t, 5, 5, siteBound, "=cmd()\n\"x\"")
	text, last := export(t, s, WriteJSON)
	anchor, err := ParseAnchor(last)
	must(t, err)
	forged, _ := export(t, newSite().fill(t, 5, 5, siteBound, ""), WriteJSON)
	lines := strings.SplitAfter(text, "\n")
	for name, file := range map[string]string{
		"intact": text, "intact after Notepad": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"),
		"changed": strings.Replace(text, "p2", "p9", 1), "cut": strings.Join(lines[:4], ""), "rewritten": forged,
		"start removed": lines[0] + strings.Join(lines[2:], ""), "middle removed": strings.Join(slices.Concat(lines[:2], lines[3:]), ""),
	} {
		r, err := VerifyExport(strings.NewReader(file), []Anchor{anchor})
		if err != nil || (len(r.Problems) == 0) != strings.HasPrefix(name, "intact") {
			t.Errorf("%s: %v, %v", name, r.Problems, err)
		}
	}
	text, _ = export(t, s, WriteCSV)
	if rows, err := csv.NewReader(strings.NewReader(text)).ReadAll(); err != nil || len(rows) != 6 || rows[1][12] != "'=cmd()\n\"x\"" {
		t.Errorf("CSV: %q, %v", rows, err)
	}
}

func TestSpooledEventsArriveOnce(t *testing.T) {
	o := RecorderOptions{Node: "s1", FS: vfs.OS, Path: t.TempDir() + "/spool", Logger: slog.New(slog.DiscardHandler)}
	synctest.Test(t, func(t *testing.T) {
		s := newSite()
		for _, answerLost := range []bool{true, true, false} {
			r := NewRecorder(o)
			r.Record(Event{Kind: KindAction, Outcome: OK})
			for range 100 {
				r.Record(Event{Kind: KindAction, Person: "viewer/v", Outcome: Denied})
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			r.Run(ctx, func(ctx context.Context, b Batch) (uint64, error) {
				stored, err := receiveFromHost(ctx, s, pki.Identity{Role: pki.RoleSource, Name: "s1"}, b)
				if answerLost {
					return 0, errors.New("connection lost")
				}
				return stored, err
			})
			cancel()
		}
		// The last run's count of refusals is still in its spool.
		if got, want := Head(s.Catalog()).Seq, uint64(3*(1+deniedPerHour)+2); got != want {
			t.Errorf("the log has %d events, want %d", got, want)
		}
	})
}

func TestAnUnusableSpoolStopsNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	o := RecorderOptions{Node: "s1", FS: vfs.OS, Path: filepath.Join(dir, "spool"), Logger: slog.New(slog.DiscardHandler)}
	synctest.Test(t, func(t *testing.T) {
		// The spool cannot be written until just before the daemon stops.
		r := NewRecorder(o)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			r.Run(ctx, func(context.Context, Batch) (uint64, error) { return 0, errors.New("no quorum") })
		})
		r.Record(Event{Kind: KindAction, Action: "PauseGroup", Outcome: OK})
		r.Sync(t.Context())
		must(t, os.Mkdir(dir, 0o700))
		stop()
		running.Wait()
	})
	if got := NewRecorder(o).next().Events; len(got) != 1 || got[0].Action != "PauseGroup" {
		t.Errorf("after a restart the spool has %+v", got)
	}
	must(t, os.Truncate(o.Path, 20))
	if got := NewRecorder(o).next().Events; len(got) != 1 || got[0].Action != actionOmit {
		t.Errorf("a damaged spool is reported as %+v", got)
	}
}

func TestAHostCannotFloodOrForge(t *testing.T) {
	s := newSite()
	var stored uint64
	for range 10 {
		b := Batch{Stream: "x", First: stored + 1, Events: slices.Repeat([]Event{{Kind: KindHealth, Node: "t1", New: strings.Repeat("x", 8000)}}, MaxBatch)}
		var err error
		stored, err = receiveFromHost(t.Context(), s, pki.Identity{Role: pki.RoleSource, Name: "s1"}, b)
		must(t, err)
	}
	if e := Read(s.Catalog(), Query{Limit: 1}).Events[0]; stored > 320 || e.Node != "s1" || e.Kind != KindAction {
		t.Errorf("stored %d events of kind %s from %s", stored, e.Kind, e.Node)
	}
}

func TestHealthAcrossLeaders(t *testing.T) {
	s, now := newSite(), epoch
	observe := func(tr *Tracker, view map[string]Observation) {
		for range 2 {
			now = now.Add(holdTime)
			must(t, tr.Health(t.Context(), now, view))
		}
	}
	group := func(o Observation) map[string]Observation { return map[string]Observation{"group/g": o} }
	lag := Observation{Reasons: []Reason{{Level: Critical, Code: "lag"}}}
	for _, view := range []map[string]Observation{group(Observation{}), group(lag), group(lag), group(Observation{Incomplete: true}), nil} {
		observe(NewTracker(s, "t1"), view)
	}
	var got []string
	for e := range All(s.Catalog(), Query{}) {
		got = append(got, strings.Join([]string{e.Action, e.Old, e.New, e.ID}, " "))
	}
	if want := []string{"change Normal Critical 1", "remove Critical Normal 1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	tr := NewTracker(s, "t1")
	for range 100 {
		observe(tr, group(Observation{}))
		observe(tr, group(lag))
	}
	if bad, _ := Unhealthy(s.Catalog()); len(bad) != 1 || Head(s.Catalog()).Seq > 50 {
		t.Errorf("flapping left %d unhealthy objects and %d events", len(bad), Head(s.Catalog()).Seq)
	}
}

func TestActivitiesAcrossLeaders(t *testing.T) {
	s := newSite()
	for _, state := range []string{"running", "running", "done", "done"} {
		job := Activity{Key: "1", Event: Event{New: state}, Start: &Event{New: "running"}}
		must(t, NewTracker(s, "t1").Activities(t.Context(), epoch, map[string][]Activity{"group/g": {job}}))
	}
	if got := Read(s.Catalog(), Query{}).Events; len(got) != 2 || got[1].Old != "running" || got[1].New != "done" {
		t.Errorf("got %+v", got)
	}
}

func TestActivitiesShareCommands(t *testing.T) {
	s, all := newSite(), map[string][]Activity{}
	for i := range 1000 {
		all[fmt.Sprint("group/g", i)] = []Activity{{Key: "1", Event: Event{New: "done"}, Start: &Event{New: "running"}}}
	}
	for range 2 { // The second call finds nothing to do.
		must(t, NewTracker(s, "t1").Activities(t.Context(), epoch, all))
		if n := Head(s.Catalog()).Seq; n != 2000 || s.index != 2000/MaxBatch+1 {
			t.Errorf("%d events in %d commands", n, s.index)
		}
	}
}

func TestSyslogResumes(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { _ = l.Close() }()
	received := make(chan []byte, 1)
	go func() {
		for first := true; ; first = false {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if first { // The server dies after the first byte.
				_, _ = c.Read(make([]byte, 1))
				_ = c.(*net.TCPConn).SetLinger(0)
			} else {
				b, _ := io.ReadAll(c)
				received <- b
			}
			_ = c.Close()
		}
	}()
	s := newSite().fill(t, 3, 3, siteBound, "two\nlines")
	must(t, SetForwarding(t.Context(), s, "tcp://"+l.Addr().String(), "", true))
	for _, want := range []uint64{0, 3} {
		f, _ := GetForwarding(s.Catalog())
		err := forwardNext(t.Context(), s, f)
		if f, _ = GetForwarding(s.Catalog()); f.Sent != want || (f.Error == "") != (want == 3) {
			t.Fatalf("%+v, %v", f, err)
		}
	}
	rest := string(<-received)
	for seq := 1; seq <= 3; seq++ {
		length, after, _ := strings.Cut(rest, " ")
		n, _ := strconv.Atoi(length)
		if rest = after[n:]; !regexp.MustCompile(fmt.Sprintf(`^<110>1 \S+Z t1 redoubt - \w+ - {"seq":"%d".*}$`, seq)).MatchString(after[:n]) {
			t.Errorf("message %d is %q", seq, after[:n])
		}
	}
}

func FuzzDecoders(f *testing.F) {
	for _, d := range load(newSite().fill(f, 520, 100, siteBound, "").Catalog()).pages {
		f.Add(d.Body)
	}
	f.Add([]byte(`{"events":[{"seq":"1"}],"anchor":""}`))
	f.Fuzz(func(_ *testing.T, b []byte) {
		stored{pages: []catalog.Document{{Body: b}}}.verify(nil, siteBound)
		(&recordReader{raw: b, text: string(b)}).read(&Event{})
		_ = decodeFile(b, &spool{})
		_, _ = VerifyExport(bytes.NewReader(b), nil)
	})
}

// BenchmarkPage reads one page of 100 from a log of a million events.
func BenchmarkPage(b *testing.B) {
	s := newSite().fill(b, 1_000_000, pageEvents, siteBound, "recovery point 1:4711")
	for name, q := range map[string]Query{"newest": {}, "middle": {Before: 500_000}, "time": {Until: epoch.Add(time.Hour)},
		"rare object": {Object: "g5"}, "no match": {Object: "none"}, "rare combination": {Object: "g5", Person: "p1"}} {
		b.Run(name, func(b *testing.B) {
			for q.Limit, q.Backward = 100, true; b.Loop(); {
				Read(s.Catalog(), q)
			}
			b.ReportMetric(float64(load(s.Catalog()).size())/(1<<20), "log-MiB")
		})
	}
}

func TestSyslogMessagesFitAndStayJSON(t *testing.T) {
	long := strings.Repeat("é\x01\"", 3000)
	e := Event{Seq: 7, Time: time.Date(2026, 3, 4, 5, 6, 7, 0, time.Local), Node: "t1", Kind: KindAction, Old: long, New: long, Text: "kept"}.clean()
	for local, header := range map[bool]string{true: "<110>Mar  4 05:06:07 redoubt: {", false: "<110>1 2026-03-"} {
		message, err := syslogMessage(&e, local)
		must(t, err)
		var got struct {
			Seq, Text string
			Truncated bool
		}
		must(t, json.Unmarshal([]byte(message[strings.Index(message, "{"):]), &got))
		if !strings.HasPrefix(message, header) || len(message) > 8096 || fmt.Sprint(got) != "{7 kept true}" {
			t.Errorf("%d bytes with %+v: %.80s", len(message), got, message)
		}
	}
}

func TestCSVHasNoFormulaAfterAnySeparator(t *testing.T) {
	var out strings.Builder
	e := Event{Text: "x;=1+1; \"@a\t+b;\n-c; d=e"}
	_, err := WriteCSV(&out, func(yield func(*adminv1.Event, error) bool) { yield(e.Proto(), nil) })
	if want := "x;'=1+1;' \"\"@a\t'+b;\n'-c; d=e"; err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("got %q, %v", out.String(), err)
	}
}

// noDescriptors is a file system that opens no file.
type noDescriptors struct{ vfs.FS }

func (noDescriptors) OpenFile(string, int, os.FileMode) (vfs.File, error) { return nil, syscall.EMFILE }

func TestLackOfDescriptorsIsNoMismatch(t *testing.T) {
	w := &Witness{Cluster: newSite(), FS: noDescriptors{vfs.OS}, Path: t.TempDir() + "/anchor"}
	if w.advance(); w.reported {
		t.Error("the witness has reported a mismatch")
	}
}
