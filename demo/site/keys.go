package site

import (
	"context"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/install/newsite"
)

// RecoveryKey returns the path of the saved recovery key of an encrypted site.
func (s *Site) RecoveryKey() string { return filepath.Join(s.Dir, "recovery.key") }

// encrypt has the founders turn encryption on, as "redoubt site init" does, unless the programs are
// too old for that.
func (s *Site) encrypt(ctx context.Context) error {
	if s.Unencrypted || s.run(ctx, "key") != nil {
		return ctx.Err()
	}
	id, err := secret.NewIdentity()
	if err != nil {
		return err
	}
	for _, n := range s.Targets {
		if err := newsite.Write(filepath.Join(n.Dir, "id"), newsite.Settings{Recovery: id.Recipient(), SiteFlush: s.SiteFlush}); err != nil {
			return err
		}
	}
	return os.WriteFile(s.RecoveryKey(), []byte(id.Text()+"\n"), 0o600)
}
