package main

import (
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/testkit/released"
)

// A released program can protect only a real server. So one of the release's own tests runs its daemons
// on the simulated server, and this version starts on the files that they leave when that process exits.
func TestUpgradeFourthReleaseKeepsAServer(t *testing.T) {
	withEmptyAgentBed(t, func(dir string) {
		runAgentTest(t, released.BuildTests(t, "5a80b0b5"), "TestServerAgentReportsANewDisk", dir) // it ends with sda and sdb protected
	}, func(b *agentBed) {
		time.Sleep(time.Hour) // Each process starts its simulated clock at the same time.
		b.must(os.RemoveAll(b.path("srv/run")))
		disks := []server.Disk{b.Attach("sda"), b.Attach("sdb")}
		for i, d := range disks {
			b.devices[d.Name] = d.Device
			disks[i].Queues = nil // They are not stored.
		}
		record, err := server.ReadRecord(b.path("srv/data"))
		b.must(err)
		if record == nil || record.Hardware != b.HardwareID || record.Claim || !reflect.DeepEqual(record.Disks, disks) {
			b.Fatalf("the server's record is %+v, want the disks %+v", record, disks)
		}
		b.start("t1")
		site, err := server.AskSite(b.Context(), b.callAsServer(), "srv")
		b.must(err)
		if d := site.Description; d == nil || d.Hardware.ID != b.HardwareID || !reflect.DeepEqual(d.Disks, disks) {
			b.Fatalf("the site's description is %+v, want the disks %+v", d, disks)
		}

		b.stopAgent = b.start("srv")
		b.checkLatest()
		b.run("t1", "failover planned srv --no-machine")
		if time.Sleep(10 * time.Second); b.judge("latest") != b.Writes() || !b.Off() {
			b.Error("the failover has lost writes, or the server runs on")
		}
	})
}
