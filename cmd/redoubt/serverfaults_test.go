package main

import (
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
)

func (b *agentBed) expectNoStatus(host, text string) {
	b.Helper()
	if out, _ := b.try(host, "status"); strings.Contains(strings.Join(strings.Fields(out), " "), text) {
		b.Fatalf("the status has %q", text)
	}
}

func TestServerAgentSkipsABadSector(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		const warning = "sector 803 of disk sda (now /dev/sda) is unreadable"
		// Block 100 has data, so the judge notices if the site's content is replaced by zeros.
		sector := redoubt.Extent{Off: 100*server.BlockSize + 3*512, Len: 512}
		checkPoint := func() {
			b.Helper()
			b.Write("sda", 101)
			if time.Sleep(20 * time.Second); b.judge("latest") != b.Writes() {
				b.Fatal("the latest point is old")
			}
		}
		b.reboot(func() { b.SetUnreadable("sda", sector) })
		checkPoint()
		b.run("srv", "verify srv")
		b.expectStatus("t1", warning)

		// The site is owed a write to the bad block, even after a restart.
		b.Write("sda", 100)
		time.Sleep(20 * time.Second)
		b.stopAgent()
		b.stopAgent = b.start("srv")
		time.Sleep(20 * time.Second)
		b.expectStatus("t1", warning)
		b.SetUnreadable("sda", redoubt.Extent{})
		time.Sleep(2 * time.Minute)
		checkPoint()
		b.expectNoStatus("t1", "unreadable")
		b.run("srv", "verify srv")

		b.SetUnreadable("sda", sector)
		b.run("srv", "verify srv")
		checkPoint()
		b.expectStatus("t1", warning)

		d := b.Attach("sdb")
		b.Write("sdb", 99)
		b.SetUnreadable("sdb", sector)
		b.protect(d)
		checkPoint()
		b.expectStatus("t1", "sector 803 of disk sdb")
		if out, ok := b.try("t1", "failover planned srv --no-machine"); ok || !strings.Contains(out, "cannot read") {
			b.Error("a planned failover has not asked about the bad blocks")
		}
		if out, ok := b.try("t1", "failover planned srv --no-machine --yes"); !ok || !strings.Contains(strings.Join(strings.Fields(out), " "), warning) {
			b.Error("the planned failover has failed, or does not warn of the sector")
		}
	})
}

func TestServerAgentReportsAnOverrun(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.Overrun(7600 * time.Millisecond)
		stop := b.Load("sda", 1, 0)
		if time.Sleep(15 * time.Second); b.Pauses.Load() > 0 {
			b.Error("the next pause follows at once")
		}
		stop()
		b.expectStatus("t1", "its writes were paused for 7.6s")
	})
}

func TestServerAgentTakesPointsWithoutALink(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.run("srv", "verify srv")
		b.net.Cut("srv", "t1")
		b.BytesRead.Store(0)
		for range 12 {
			b.Write("sda", 7)
			time.Sleep(5 * time.Second)
		}
		if n := b.BytesRead.Load() / server.BlockSize; n < 6 {
			b.Errorf("only %d versions of a block wait for the link", n)
		}
		b.run("srv", "bookmark srv waiting")
		want := b.Writes()
		b.net.Heal()
		if b.checkLatest(); b.judge("bookmark:waiting") != want {
			b.Error("the bookmark lacks writes")
		}
	})
}

func TestServerAgentKnowsItsLagAfterABoot(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.reboot(func() {
			time.Sleep(10 * time.Minute)
			b.SetUnreadable("sda", redoubt.Extent{Len: 1 << 30})
		})
		time.Sleep(40 * time.Second)
		b.expectStatus("srv", "snapshot is at least 10m")
		b.expectStatus("srv", "the whole disk has failed")
	})
}
