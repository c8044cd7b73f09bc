package service

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestAnOperatorCanTryOnlyAFewSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, operator, root := newSiteSettings(nil, nil), admin.Peer{Role: pki.RoleOperator, Name: "a"}, admin.Peer{Local: true}
		const right = -1
		try := func(p admin.Peer, secret int, want error) {
			t.Helper()
			q := &adminv1.PutAlertChannelRequest{Password: fmt.Sprint(secret)}
			if _, err := s.compare(admin.WithPeer(t.Context(), p), q, func() (bool, error) { return secret != right, nil }); !errors.Is(err, want) {
				t.Fatalf("secret %d of %s: got %v, want %v", secret, p, err, want)
			}
		}
		for i := range maxWrongSecrets {
			try(operator, right, nil)
			try(operator, i, nil)
		}
		try(operator, 0, nil)
		try(operator, maxWrongSecrets, redoubt.ErrDenied)
		try(operator, right, redoubt.ErrDenied)
		try(root, right, nil)
		time.Sleep(time.Hour + time.Second)
		try(operator, right, nil)
	})
}
