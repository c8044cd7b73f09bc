package ship

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestSenderWarnsOfFaultsAndOfLongHandovers(t *testing.T) {
	fenced, unavailable := redoubt.NewRemoteError("fenced", redoubt.ErrFenced), redoubt.NewRemoteError("moved", redoubt.ErrUnavailable)
	for _, c := range []struct {
		err    error
		lasted time.Duration
		warns  bool
	}{
		{fenced, handoverTime - 1, false},
		{fenced, handoverTime, true},
		{unavailable, handoverTime - 1, false},
		{unavailable, handoverTime, true},
		{redoubt.NewRemoteError("damaged", redoubt.ErrCorrupt), 0, true},
		{redoubt.ErrUnavailable, 0, true}, // no answer at all
		{io.EOF, 0, true},
	} {
		var log strings.Builder
		now := time.Unix(1e9, 0)
		s := NewSender(SenderOptions{Logger: slog.New(slog.NewTextHandler(&log, nil)), Now: func() time.Time { return now }})
		s.failed(t.Context(), "n1", c.err)
		now = now.Add(c.lasted)
		s.failed(t.Context(), "n1", c.err)
		if strings.Contains(log.String(), "level=WARN") != c.warns || s.st.LastError == nil {
			t.Errorf("%v for %v: the status has %v, and the log:\n%s", c.err, c.lasted, s.st.LastError, log.String())
		}
	}
}
