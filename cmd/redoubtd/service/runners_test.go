package service

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/pki"
)

func TestLiveScreenIsNotForThoseWhoReadNoData(t *testing.T) {
	s := &runners{&Target{}}
	var from admin.Peer
	for _, from.Role = range []pki.Role{pki.RoleViewer, pki.RoleKeeper} {
		if _, err := s.GetScreenshot(admin.WithPeer(t.Context(), from), &adminv1.GetScreenshotRequest{Group: "web"}); !errors.Is(err, redoubt.ErrDenied) {
			t.Errorf("%s: %v", from.Role, err)
		}
	}
}
