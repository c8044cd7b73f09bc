package service

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
)

func TestNamesakesClashUnlessTheyAreMappedApart(t *testing.T) {
	for runner, want := range map[string]int{"": 1, "t1": 1, "t2": 0} {
		names := domainNames{"web": {"web", "t1"}, "web-2": {"web", runner}, "db": {"db", ""}}
		if got := names.clashes(dispatch.Fit{Group: "web", Runner: "t1"}); len(got) != want {
			t.Errorf("the other at %q: %q", runner, got)
		}
	}
}

func TestScreensAreNotForThoseWhoReadNoData(t *testing.T) {
	s := &runners{&Target{}}
	var from admin.Peer
	for _, from.Role = range []pki.Role{pki.RoleViewer, pki.RoleKeeper} {
		for _, check := range []string{"", "check-1"} {
			if _, err := s.GetScreenshot(admin.WithPeer(t.Context(), from), &adminv1.GetScreenshotRequest{Group: "web", Check: check}); !errors.Is(err, redoubt.ErrDenied) {
				t.Errorf("%s, check %q: %v", from.Role, check, err)
			}
		}
	}
}
