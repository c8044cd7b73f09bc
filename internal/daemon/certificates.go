package daemon

import (
	"context"
	"log/slog"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// certificateInterval is how often the daemon looks whether its certificate was
	// replaced. It reads three small files.
	certificateInterval = 5 * time.Second
	// certificateReminder is how often the log names certificates that end soon.
	certificateReminder = 24 * time.Hour
)

func followCertificate(ctx context.Context, cred *pki.Credentials, log *slog.Logger) {
	cred.Follow(ctx, uptime.AlignedTicks(ctx, certificateInterval), log)
}

// remindOfCertificates logs why certificates are a reason to worry: at once when
// there are others or worse ones, and else once a day.
func remindOfCertificates(ctx context.Context, tick <-chan time.Time, reasons func() []*adminv1.HealthReason, log *slog.Logger) {
	said, last := "", time.Time{}
	for {
		var now time.Time
		select {
		case <-ctx.Done():
			return
		case now = <-tick:
		}
		all, sum := reasons(), ""
		for _, r := range all {
			sum += r.GetLevel() + r.GetCode() + " "
		}
		if sum == said && now.Sub(last) < certificateReminder {
			continue
		}
		said, last = sum, now
		for _, r := range all {
			log.Warn(r.GetText(), "hint", r.GetHint())
		}
	}
}
