package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator"
)

// criticalCodes has the simulator's steps that raise each Critical code at the daemon that owns it.
var criticalCodes = []struct{ owner, codes, steps string }{
	{"s1", "image-missing", "delete-file s1 images/data"},
	{"s1", "image-truncated", "truncate-file s1 images/data"},
	{"s1", "journal-missing", "rename s1 data/groups/g/journal data/moved"},
	{"s1", "journal-damaged", "damage-record 3; redoubt s1 group resume g"},
	{"s1", "replaced differs", "stop s1; replace-image data; start s1"},
	{"s1", "failed", "stop s1; rename s1 images/data images/moved; start s1"},
	{"s1", "resync-required", "lose-journal; start s1"},
	{"s1", "groups-unlisted", "stop s1; rename s1 data/groups.list data/moved; rename s1 state moved; start s1"},
	{"s1", "journal-lasts writes-fail journal-full", "redoubt s1 group set g journal.on_full=block; redoubt s1 group pause g; burst 20"},
	{"s1", "refused", "backup secondary; grow-disk data empty; wait 3s; reinstall same; wait 10s; restore secondary; start secondary"},
	{"s1", "blocked", "backup s1; add-disk logs; wait 5s; redoubt t1 failover planned g; redoubt t1 failover commit g; restore s1; start s1; redoubt t1 reverse g"},
	{"s1", "outdated", "backup secondary; redoubt t1 failover planned g; redoubt t1 failover commit g; restore secondary; start secondary"},
	{"s1", "lease-expired", "redoubt s1 group set g lease=15s; stop t2; stop t3"},
	{"s1", "site-unreachable", "stop secondary"},
	{"s1", "relay-awaited", "with-relay; redoubt s1 group set g safe_at=relay; cut primary secondary; burst 20; wait 5s; crash r1; heal"},
	{"r1", "relay-full", "with-relay; fill r1 data; noise"},
	{"u1", "certificate", "health add-runner u1; health certificate u1 100h"},
	{"t1", "host-lost lag", "crash s1; wait 1m; health paged host-lost silent; redoubt t1 status; expect host s1 has not been in contact; wait 14m"},
	{"t1", "second-host", "clone"},
	{"t1", "writer-down", "redoubt t2 failover planned g; crash t2"},
	{"t1", "no-majority", "stop t2; stop t3"},
	{"t1", "redundancy", "stop t3; write data 5"},
	{"t1", "unreadable node-away", "stop t3; write data 5; wait 5s; stop s1; stop t2; start t3; wait 15s; add-node; redoubt t1 node drain t2"},
	{"t2", "no-room", "fill t2 data"},
	{"t2", "key-missing", "truncate-file t2 identity/storage.key; start t2"},

	// These need libvirt, vCenter, LIO, a script, a loop device, gigabytes of data, a failing disk or a bug, so they are planted.
	{"s1", "image-in-use machine snapshot-failed", "health plant-in-group s1 CODES"},
	{"s1", "share-failed", "health plant-in-group s1 CODES"},
	{"s1", "unapplied-writes", "health plant s1 CODES"},
	{"r1", "relay-room", "with-relay; health plant r1 CODES"},
	{"t2", "check-failed data-unreachable healing machine-unfit mass-encryption no-new-points server-off share vm-failback", "health plant-in-group t2 CODES"},
	{"t2", "document-unreadable node-failed not-founded", "health plant t2 CODES"},
}

func TestCriticalCodesReachPeople(t *testing.T) {
	var raised []string
	for _, row := range criticalCodes {
		raised = append(raised, strings.Fields(row.codes)...)
		t.Run(row.codes, func(t *testing.T) {
			steps := simulator.ParseSteps("health pager; " + strings.Replace(row.steps, "CODES", row.codes, 1))
			for code := range strings.FieldsSeq(row.codes) {
				witnesses := "secondary"
				if code == health.SiteUnreachable.Code { // The host alerts by itself.
					witnesses = row.owner
				}
				steps = append(steps, fmt.Sprintln("health critical", row.owner, witnesses, code))
			}
			simulate(t, newRunner(t, *simBroken), 1, steps)
		})
	}
	for _, k := range health.Kinds() {
		if (k.Level == health.Critical || k.Level == health.Rising) && !slices.Contains(raised, k.Code) {
			t.Errorf("no row raises %s", k.Code)
		}
	}
}

func TestHintsAfterTheServingNodeAndTheQuorumAreLost(t *testing.T) {
	simulate(t, newRunner(t, *simBroken), 1, simulator.ParseSteps("redoubt t2 failover planned g; redoubt t2 failover commit g; crash t2; crash t3; wait 1m; "+
		"redoubt t1 status g; expect no failover is possible without a quorum; expect-no failover unplanned; "+
		"stop t1; redoubt t1 node alone t1/data --others-are-lost; start t1; wait 30s; redoubt t1 status g; expect never start that node again; expect-no start redoubtd"))
}

func TestDryRunOfAFailbackToALostHost(t *testing.T) {
	file := filepath.Join(t.TempDir(), "plan.yaml")
	if err := os.WriteFile(file, []byte("{version: 1, name: p, stages: [{name: s, groups: [{name: g}]}]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	const dryRun = "redoubt t1 plan dry-run p --kind planned --direction failback; "
	simulate(t, newRunner(t, *simBroken), 1, simulator.ParseSteps("redoubt t1 plan put "+file+"; crash s1; redoubt t1 failover unplanned g; redoubt t1 failover commit g; "+
		dryRun+"expect host s1 does not respond; start s1; wait 10s; "+dryRun+"expect-no does not respond"))
}
