package alert

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

func TestAHostAlertsByItselfAcrossARestart(t *testing.T) {
	web := inbox.Web(t, inbox.Options{})
	synctest.Test(t, func(t *testing.T) {
		set, err := loadSettings(newTestSite(t, &request{Url: web.Addr}).Catalog())
		must(t, err)
		var down atomic.Bool
		var calls atomic.Int32
		o := Options{Transport: newTransport(), Logger: slog.New(slog.DiscardHandler), Record: func(events.Event) {}, FS: vfs.NewMem(), Dir: "/"}
		o.Status = func(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
			reasons := []*adminv1.HealthReason{{Level: events.Critical, Code: "site-unreachable"}, {Level: events.Critical, Code: "lease-expired", Text: "read-only"}}
			return &adminv1.GetStatusResponse{Groups: []*adminv1.Group{{Id: "db", Health: &adminv1.Health{Reasons: reasons}}}}, nil
		}
		run := func(d time.Duration) {
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() {
				WatchSite(o, func(_ context.Context, _ string, _, answer any) error {
					if calls.Add(1); down.Load() {
						return redoubt.ErrUnavailable
					}
					if a, ok := answer.(*settingsAnswer); ok {
						*a = settingsAnswer{Edition: "1", Settings: set}
					}
					return nil
				}).Run(ctx)
			})
			time.Sleep(d)
			synctest.Wait()
			cancel()
			running.Wait()
		}
		if run(time.Minute); calls.Load() > 7 {
			t.Errorf("an idle host made %d calls in a minute", calls.Load())
		}
		down.Store(true)
		web.Set(inbox.Fail)
		run(defaultHold + 10*time.Second)
		web.Set(inbox.Accept)
		run(10 * time.Second) // Both problems have already been held.
		down.Store(false)
		run(time.Minute)
	})
	wantSubjects(t, web, "Critical: host/t1: this host cannot reach", "Critical: host/t1: group db: read-only; this host", "Resolved: host/t1: it can reach")
	if first, accepted := web.Attempts()[0], web.Accepted()[0]; first.Accepted || first.ID != accepted.ID {
		t.Errorf("%s was repeated as %s", first.ID, accepted.ID)
	}
}

// FuzzFile checks that a daemon can work with every file that it accepts. It delivers nothing.
func FuzzFile(f *testing.F) {
	f.Add([]byte(`[{"kind":"alert-secret","name":"site","body":{"format":1,"value":{"channels":[{"name":"a","kind":"email","recipients":["<a@b>"]}],"repeat":1}}},` +
		`{"kind":"alert-progress","name":"site","body":{"format":1,"value":{"cursor":3,"storms":{"Critical lag":"2000-01-01T00:00:00Z"}}}},` +
		`{"kind":"alert-incident","name":"self","body":{"format":1,"value":{"id":"1","problem":{"level":"Critical"},"announced":"Warning","news":{"present":true}}}},` +
		`{"kind":"alert-outbox","name":"site","body":{"format":1,"value":{"queues":{"a":{"waiting":[{"id":"m","size":9000000}],"failures":3,"error":"x"}}}}},` +
		`{"kind":"alert-message","name":"m","body":{"format":1,"value":{"id":"m","items":[{"id":"1"}]}}}]`))
	f.Add([]byte(`[{"kind":"alert-outbox","name":"site"},{"kind":"other"}]`))
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, line []byte) {
		fsys, log := vfs.NewMem(), slog.New(slog.DiscardHandler)
		if fileFormat.Write(fsys, "/alerts", json.RawMessage(line)) != nil {
			return
		}
		s, err := openFileStore(fsys, "/alerts", "/key", log)
		if err != nil {
			return
		}
		_, err = View{s.Catalog()}.List()
		must(t, err)
		_, _ = (&sender{store: s}).next(t.Context(), "a", &round{})
		// The change may be refused, for example for a time that JSON cannot hold. The file must stay readable.
		_ = s.Amend(t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) {
			tr, err := loadTracker(c, time.Unix(1e9, 0))
			must(t, err)
			return tr.finish()
		})
		_, err = openFileStore(fsys, "/alerts", "/key", log)
		must(t, err)
	})
}
