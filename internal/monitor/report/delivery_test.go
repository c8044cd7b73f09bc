package report

import (
	"context"
	"io"
	"log/slog"
	"mime"
	"mime/multipart"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

type leadingSite struct{ *site }

func (leadingSite) IsLeader() bool { return true }

func TestTheWeeklyReportReachesAMailServer(t *testing.T) {
	server := inbox.Mail(t, inbox.Options{})
	synctest.Test(t, func(t *testing.T) { // the clock starts on Saturday, 2000-01-01
		s := newSite(t)
		if _, err := alert.PutChannel(t.Context(), s, &adminv1.PutAlertChannelRequest{Recipients: []string{"ops@example.org"}, Smtp: server.Addr}, alert.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		t1 := s.reporter("t1")
		s.run(70*time.Minute, 1, t1)
		time.Sleep(2 * oneDay)
		s.run(5*time.Minute, 1, t1)

		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
		o := alert.Options{Transport: &alert.Transport{Site: func() string { return "dr" }, Dial: dial}, Logger: slog.New(slog.DiscardHandler), Record: func(events.Event) {}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		alert.RunSite(ctx, o, leadingSite{s})
	})
	got := server.Accepted()
	if len(got) != 1 || !strings.Contains(got[0].Header.Get("Subject"), "1999-12-27 to 2000-01-02") {
		t.Fatalf("the server got %v", got)
	}
	_, params, err := mime.ParseMediaType(got[0].Header.Get("Content-Type"))
	if err != nil {
		t.Fatal(err)
	}
	parts := multipart.NewReader(strings.NewReader(got[0].Body), params["boundary"])
	for _, want := range []struct{ kind, host string }{{"text/plain", "<s1>"}, {"text/html", "&lt;s1&gt;"}} {
		part, err := parts.NextPart()
		if err != nil {
			t.Fatal(err)
		}
		if body, err := io.ReadAll(part); err != nil || !strings.HasPrefix(part.Header.Get("Content-Type"), want.kind) || !strings.Contains(string(body), want.host) {
			t.Errorf("the %s part lacks %s: %v: %s", want.kind, want.host, err, body)
		}
	}
}
