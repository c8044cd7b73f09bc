package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/servertest"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
)

func TestWhenTheChecksAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := servertest.New()
		a := &Agent{computer: c, host: &Host{Host: &home.Host{Config: &config.Config{}}}}
		describe := func(mac, stored string) {
			a.inventory.Store(&inventory{record: &server.Record{BootProblem: stored}, Description: server.Description{Hardware: server.Hardware{NICs: []server.NIC{{MAC: mac}}}}})
		}
		after := func(wait time.Duration, checks int64, warns bool) {
			t.Helper()
			time.Sleep(wait)
			synctest.Wait()
			if n, err := c.BootChecks.Swap(0), a.checkBoot(a.inventory.Load()); n != checks || (err != nil) != warns {
				t.Errorf("after %v: %d checks, and the problem %v", wait, n, err)
			}
		}
		describe("a", "fixed by hand since")
		go a.repeatChecks(t.Context())
		after(time.Minute, 0, true)
		after(time.Minute, 1, false)

		c.BootProblem.Store("a new line in fstab")
		after(23*time.Hour, 0, false)
		after(time.Hour, 1, true)
		c.BootProblem.Store("")
		describe("a", "") // redoubt server protect has fixed it.
		after(0, 0, false)
		after(time.Hour, 1, false)

		c.BootProblem.Store("the new card has no name")
		describe("b", "")
		after(time.Minute, 1, true)
	})
}
