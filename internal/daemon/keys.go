package daemon

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/internal/install/newsite"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// keyFiles returns the options that say where a node keeps its keys.
func keyFiles(cfg *config.Config) keyring.Options {
	return keyring.Options{KeyFile: cmp.Or(cfg.Target.KeyFile, filepath.Join(cfg.Identity, keyring.FileName)), External: cfg.Target.KeyFile != "", Dir: cfg.DataDir}
}

// CheckKey is keyring.CheckStart for a configuration. Only nodes have keys.
func CheckKey(cfg *config.Config) (warning string, _ error) {
	if cfg.Target == nil {
		return "", nil
	}
	return keyring.CheckStart(keyFiles(cfg))
}

// openKeys opens the node's key ring.
func (t *targetRole) openKeys(n *node) error {
	settings, err := newsite.Read(n.cfg.Identity)
	if err != nil {
		return err
	}
	o := keyFiles(n.cfg)
	o.Cluster, o.Expected, o.Now, o.Logger = t.node, settings != nil, n.machine.Now, n.log
	t.keys, err = keyring.Open(o)
	if err != nil {
		return err
	}
	t.undo.add(inBackground(t.keys.Run))
	if settings != nil {
		t.newSite = make(chan struct{})
		t.undo.add(inBackground(func(ctx context.Context) { t.startNewSite(ctx, n, settings) }))
	}
	return nil
}
