package export

import (
	"errors"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// misplaced reports whether dir is a folder that an operator has copied or renamed.
func (m *Manager) misplaced(dir string, s Spec) bool {
	return dir != m.dir(s) || s.Kind == KindFailover && s.ID != ProductionID(s.Epoch)
}

// watchMisplaced neither serves nor deletes such a folder. It may have the only copy of some
// writes, so once its production is over, it becomes a branch unless all of them are stored.
func (m *Manager) watchMisplaced(dir string, s Spec) {
	m.o.Logger.Warn("an export's directory was copied or renamed, and is not served", "dir", dir)
	m.noteClosed(dir, damaged(dir, "the directory has the files of export %s/%s", s.Group, s.ID))
	for s.Kind == KindFailover && !s.Over && uptime.Sleep(m.ctx, tidyEvery) == nil {
		if _, err := os.Stat(dir); err != nil {
			return
		}
		if local, _ := m.o.Node.Catalog().Group(s.Group); local.Epoch == s.Epoch {
			continue // no need to ask the leader
		}
		g, err := m.group(m.ctx, s.Group)
		if !errors.Is(err, redoubt.ErrNotFound) && (err != nil || g.Epoch == s.Epoch) {
			continue
		}
		u := m.describe(dir, s)
		if u.empty() {
			return
		}
		if err := m.keepAsBranch(dir, s, u); err != nil {
			m.complaints.Warn(m.o.Logger, m.o.Now(), dir, "cannot keep unreplicated writes as a branch; retrying", "dir", dir, "err", err)
		}
	}
}
