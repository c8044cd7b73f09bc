package daemon

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// A restart in place must not give up a certificate that is valid for one that
// has expired, or is for somebody else.
func TestCheckCertificate(t *testing.T) {
	dir := t.TempDir()
	ca, mine := filepath.Join(dir, "ca"), filepath.Join(dir, "mine")
	if err := errors.Join(pki.InitCA(ca, "test", 24*time.Hour), pki.Issue(ca, mine, pki.Identity{Role: pki.RoleTarget, Name: "t1"}, nil, time.Hour)); err != nil {
		t.Fatal(err)
	}
	now, cfg := time.Now(), &config.Config{Name: "t1", Identity: mine, Target: &config.Target{}}
	if err := CheckCertificate(cfg, now); err != nil {
		t.Error(err)
	}
	if err := CheckCertificate(cfg, now.Add(2*time.Hour)); !errors.Is(err, redoubt.ErrInvalid) {
		t.Errorf("expired: %v", err)
	}
	if err := CheckCertificate(cfg, now.Add(-2*time.Hour)); !errors.Is(err, redoubt.ErrInvalid) {
		t.Errorf("not valid yet: %v", err)
	}
	cfg.Name = "t2"
	if err := CheckCertificate(cfg, now); !errors.Is(err, redoubt.ErrDenied) {
		t.Errorf("of another node: %v", err)
	}
}

// Certificates that end soon are named once a day, and at once when it gets worse.
func TestRemindOfCertificates(t *testing.T) {
	var log bytes.Buffer
	tick, done := make(chan time.Time), make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	looks := 0
	go func() {
		defer close(done)
		remindOfCertificates(ctx, tick, func() []*adminv1.HealthReason {
			level := admin.HealthWarning
			if looks++; looks > 71*60 {
				level = admin.HealthCritical
			}
			return []*adminv1.HealthReason{{Level: level, Code: "certificate", Text: "it ends", Hint: "renew it"}}
		}, slog.New(slog.NewTextHandler(&log, nil)))
	}()
	begin := time.Now()
	for i := range 72 * 60 { // three days, a look a minute
		tick <- begin.Add(time.Duration(i) * time.Minute)
	}
	cancel()
	<-done
	if n := strings.Count(log.String(), "it ends"); n != 4 {
		t.Errorf("said %d times in three days and one change, want 4:\n%s", n, log.String())
	}
}
