package service

import (
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source"
)

func TestLiveFilesAreLostOnlyWithoutAPoint(t *testing.T) {
	for _, c := range []struct {
		change func(*source.Status)
		want   string
	}{
		{func(*source.Status) {}, ""},
		{func(st *source.Status) { st.Capture, st.Sender.LagTime = &source.CaptureStatus{}, time.Hour }, ""},
		{func(st *source.Status) { st.Sender.LagTime = time.Hour }, "far behind"},
		{func(st *source.Status) { st.Hold.State = states.Unprotected }, "unprotected"},
		{func(st *source.Status) { st.Hold.State = states.Paused }, "paused"},
		{func(st *source.Status) { st.Sender = nil }, "not connected"},
	} {
		st := &source.Status{CopyComplete: true, Sender: &ship.SenderStatus{Connected: true}}
		c.change(st)
		got := unsavedFiles(&adminv1.KeepLiveFilesRequest{Group: "g", Count: 1}, whyNoPoint(st))
		if (len(got) == 0) != (c.want == "") || len(got) > 0 && !strings.Contains(got[0].Text, c.want) {
			t.Errorf("got %v, want %q", got, c.want)
		}
	}
}
