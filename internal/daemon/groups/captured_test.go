package groups

import (
	"os"
	"testing"
	"time"
)

func capturedSpec(name string, settings ...string) Spec {
	settings = append([]string{"capture.mode=snapshot", "capture.vm=11111111-2222-3333-4444-555555555555", "journal.segment=1MiB"}, settings...)
	return Spec{Name: name, Disks: []Disk{{Name: "vda", CapturedSize: 1 << 20}, {Name: "vdb", CapturedSize: 1 << 20}}, Settings: pairs(settings...)}
}

func TestCapturedGroupKeepsItsModeAndVM(t *testing.T) {
	b := newBed(t)
	b.ok(b.r.Create(b.Context(), Adoption{}, capturedSpec("a")))
	b.must(b.r.AddCapturedDisk("a", "vdc", 1<<20))
	b.restart()
	if disks := b.served("a").Disks(); len(disks) != 4 {
		t.Errorf("got %v, want three disks and the definition", disks)
	}
	b.says(b.set("a", "capture.mode=continuous"), "vm release")
	b.says(b.set("a", "capture.vm=11111111-2222-3333-4444-666666666666"), "cannot be changed")
	b.says(b.set("a", "lease=1m"), "does not apply")
	_, err := b.r.Change(Change{Spec: Spec{Name: "a", Disks: []Disk{b.image("x")}}})
	b.says(err, "same capture mode")
	_, err = b.r.Create(b.Context(), Adoption{}, capturedSpec("twin"))
	b.says(err, "belongs to group a")

	_, _, err = b.r.Delete(b.Context(), "a", "test", true)
	b.must(err)
	if left, err := os.ReadDir(b.dir + "/data/definitions"); err != nil || len(left) > 0 {
		t.Errorf("definition images after the deletion: %v, %v", left, err)
	}
}

func TestPolicyChangesTheIntervalButNotTheMode(t *testing.T) {
	b := newBed(t)
	b.ok(b.r.Create(b.Context(), Adoption{}, capturedSpec("a")))
	b.create("plain")
	b.setPolicy("capture.mode=snapshot", "capture.interval=30s")
	if every := b.served("a").Status().Capture.Every; every != 30*time.Second {
		t.Errorf("the interval is %s", every)
	}
	b.restart()
	if r := b.r.Report()["plain"]; b.served("plain").Captured() || len(r.Failed) > 0 || r.Own["capture.mode"] != "continuous" {
		t.Errorf("the policy disturbs a group with continuous capture: %+v", r)
	}
}
