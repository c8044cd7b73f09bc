package export

import (
	"errors"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// watchMisplaced neither serves nor deletes such a folder. It may have the only copy of some
// writes, so once its production is over, it becomes a branch unless all of them are stored.
func (lc *lifecycle) watchMisplaced(dir string, s Spec) {
	lc.o.Logger.Warn("an export's directory was copied or renamed, and is not served", "dir", dir)
	lc.registry.noteClosed(dir, damaged(dir, "the directory has the files of export %s/%s", s.Group, s.ID))
	for s.Kind == KindFailover && !s.Over && uptime.Sleep(lc.ctx, tidyEvery) == nil {
		if _, err := os.Stat(dir); err != nil {
			return
		}
		if local, _ := lc.o.Node.Catalog().Group(s.Group); local.Epoch == s.Epoch {
			continue // no need to ask the leader
		}
		g, err := lc.group(lc.ctx, s.Group)
		if !errors.Is(err, redoubt.ErrNotFound) && (err != nil || g.Epoch == s.Epoch) {
			continue
		}
		u := lc.unstored.describe(dir, s)
		if u.empty() {
			return
		}
		if err := lc.unstored.keepAsBranch(dir, s, u); err != nil {
			lc.complaints.Warn(lc.o.Logger, lc.o.Now(), dir, "cannot keep unreplicated writes as a branch; retrying", "dir", dir, "err", err)
		}
	}
}
