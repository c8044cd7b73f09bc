package main

// This file is compiled with the code of version 0.5.0. Its tests leave the state from which the
// TestUpgradeFifthRelease tests start.

import (
	"encoding/json"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

func TestStoreShutdown(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.Facts.Store(readdress.Facts{Origin: readdress.FromFiles, Unit: true, Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.7/24")}})
		b.run("t1", "vm map subnet.10.0.0.0/24=10.1.0.0/24")
		time.Sleep(80 * time.Second)
		b.run("srv", "verify srv")
		state := b.shutDown()
		if b.judge("latest") != 1 || b.Writes() != 2 || len(state.Backlog.Disks["sda"].Changed) == 0 {
			b.Fatalf("the second write is not only in the backlog %+v", state.Backlog)
		}
		b.must(state.Write(b.dir))
	})
}

func TestStoreVCenter(t *testing.T) {
	withEmptyAgentBed(t, nil, func(agents *agentBed) {
		b := &vcenterBed{agentBed: agents, sim: &vcentertest.Simulator{}}
		b.must(json.Unmarshal([]byte(os.Getenv("SIMULATOR")), b.sim))
		b.must(pki.InitCA(b.path("ca"), "test", 1000*24*time.Hour))
		b.configure("t1", pki.RoleTarget, `target: {cache: 16MiB, bootstrap: [{name: t1, address: "t1:7700"}]}`)
		b.start("t1")
		b.run("t1", "key init --no-encrypt")
		b.protectGuest("web", guestSpec("web", 1))
		b.protectGuest("db", guestSpec("db", 2))
		b.connect()
		b.must(os.Remove(b.path("password")))
		b.succeeds("vcenter status", "web /DC0/vm/Prod/web yes", "db /DC0/vm/Prod/db yes")
	})
}
