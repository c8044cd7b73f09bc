package source

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestChangesMergeOnlyWhileConnected(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		c, unsent := b.capturer(), cutPoint{at: b.group.journal.Head()}
		unsent.at.LSN += 1000
		c.mu.Lock()
		c.unstored = append(c.unstored, unsent)
		c.mu.Unlock()
		if c.mustMerge() {
			b.Error("a VM's cut is postponed")
		}
		synctest.Wait()
		if c.cfg.Server = true; !c.mustMerge() {
			b.Error("a server's cuts queue behind an unsent point")
		}
		b.network.Cut("host1", "site")
		if time.Sleep(time.Minute); c.mustMerge() {
			b.Error("a server takes no points without a link")
		}
	})
}
