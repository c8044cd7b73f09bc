package enrol

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

var siteKey = secret.NewKey()

func TestAHostHasThePublicKeyOnceItHasJoined(t *testing.T) {
	w := newWorld(t, 1, nil)
	cred := w.load(w.join(pki.RoleSource, "h"))
	want, err := siteKey.Public()
	w.must(err)
	check := func(when string, answer error, want secret.PublicKey, wantErr error) {
		t.Helper()
		got, err := PublicKey(t.Context(), cred, func(context.Context, string, any, any) error { return answer })
		if !bytes.Equal(got, want) || !errors.Is(err, wantErr) {
			t.Errorf("%s: got %x and %v", when, got, err)
		}
	}
	check("without the link", redoubt.ErrUnavailable, want, nil)
	check("at an older node", redoubt.ErrNotFound, want, nil)

	w.must(os.Remove(filepath.Join(cred.Dir(), publicKeyFile))) // as if an older version had joined
	check("without a copy or the link", redoubt.ErrUnavailable, nil, redoubt.ErrUnavailable)
	check("without a copy, at an older node", redoubt.ErrNotFound, nil, nil)
	check("at a site without keys", nil, nil, nil)

	w.must(w.renew(cred, ""))
	check("after the next contact", redoubt.ErrUnavailable, want, nil)
}
