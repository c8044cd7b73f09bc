package daemon

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/internal/keyring"
	"github.com/redoubt-dr/redoubt/internal/newsite"
)

// openKeys opens the node's key ring.
func (t *targetRole) openKeys(n *node) error {
	settings, err := newsite.Read(n.cfg.Identity)
	if err != nil {
		return err
	}
	t.keys, err = keyring.Open(keyring.Options{Cluster: t.node, KeyFile: cmp.Or(n.cfg.Target.KeyFile, filepath.Join(n.cfg.Identity, keyring.FileName)),
		External: n.cfg.Target.KeyFile != "", Dir: n.cfg.DataDir, Expected: settings != nil, Now: n.machine.Now, Logger: n.log})
	if err != nil {
		return err
	}
	t.undo.add(inBackground(t.keys.Run))
	if settings != nil {
		t.undo.add(inBackground(func(ctx context.Context) { t.startNewSite(ctx, n, settings) }))
	}
	return nil
}
