package daemon

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt/internal/keyring"
	"github.com/redoubt-dr/redoubt/internal/newsite"
)

// openKeys opens the node's key ring. dir holds the node's catalog.
func (t *targetRole) openKeys(n *node, dir string) error {
	settings, err := newsite.Read(n.cfg.Identity)
	if err != nil {
		return err
	}
	now := n.machine.Now
	if now == nil {
		now = time.Now
	}
	t.keys, err = keyring.Open(keyring.Options{Cluster: t.node, KeyFile: cmp.Or(n.cfg.Target.KeyFile, filepath.Join(n.cfg.Identity, keyring.FileName)),
		Dir: dir, Expected: settings != nil, Now: now, Logger: n.log})
	if err != nil {
		return err
	}
	t.undo.add(inBackground(t.keys.Run))
	if settings != nil {
		t.undo.add(inBackground(func(ctx context.Context) { t.startNewSite(ctx, n, settings) }))
	}
	return nil
}
