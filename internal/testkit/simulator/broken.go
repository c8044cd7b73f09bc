package simulator

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// edit replaces a piece of a source file, which must occur in it exactly once.
type edit struct{ file, old, broken string }

// breakages disable one fix each, to show that the simulator finds the fault by itself.
var breakages = map[string][]edit{
	// The old source goes on writing after a failover.
	"fence": {{"source/fenced.go", "m.disks.SetReadOnly(redoubt.ErrFenced)", "_ = redoubt.ErrFenced"}},
	// A host takes every change from any operator. Only the lone operator finds this.
	"host-callers": {{"internal/daemon/service/route_callers.go", "call.AtHost == calls.Operators ||", "true ||"}},
	// A failover opens a recovery point without checking that it can be read.
	"unchecked-point": {{"target/export/readable.go", "err = check.Check(ctx, v)", "err = nil"}},
	// Nodes do not show what hosts report of their groups.
	"host-health": {{"internal/site/health/reporting/board.go", "{{Host, g.Host}}", "{}"}},
	// A failback trusts the journals, and does not compare the old primary with production.
	"failback-proof": {{"target/export/proof.go", "equal, err = r.compareWithOldPrimary(progress(states.ProofHost))", "equal = true"}},
	// Nothing compares the sites unless an operator asks, so a changed image goes unnoticed.
	"offline-change": {
		{"source/verifyschedule.go", "kind, wait := v.dueLocked(role)", "kind, wait := passScheduled, verifyIdle"},
		{"admin/health_verify.go", `h.add(health.Unverified.`, `func(any) {}(health.Unverified.`},
		{"admin/health_verify.go", `h.add(health.VerificationOverdue.`, `func(any) {}(health.VerificationOverdue.`},
	},
	// A failover just after a group was protected again leaves production without recovery points.
	"no-points": {
		{"target/export/failover.go", "point = fo.o.Node.Catalog().FailoverPoint(&g, point)", ""},
		{"target/points.go", "if !o.catalog.ProductionHidden(g) {", "if true {"},
	},
	// A restored secondary gets the copy of an added disk again, and old points show later writes.
	"future-points": {{"ship/gap.go", "if p.x.rereads(w) {", "if false {"}},
	// A missing file of production at the secondary is created again, and served as zeros.
	"overlay-recreated": {{"target/export/overlay.go", "create = create && want == progress{}", "create, want = true, progress{}"}},
	// A node that has lost production deletes the writes that only it has.
	"unstored-deleted": {{"target/export/unstored.go", "stored = u.empty() ||", "stored = true ||"}},
	// A flush returns before the standby has its writes.
	"standby-log": {{"target/export/mirror.go", "m.on.Load() && m.copied.get() < upTo;", "false;"}},
	// A node answers its clients after its lease from the standby has expired.
	"serving-lease": {{"target/export/mirror.go", "until == nil || ", "true || "}},
	// The standby lets go of writes that can be read only with the serving node.
	"unsafe-writes": {{"cluster/catalog/cmd_moveproduction.go", "h.tally.bare > 0;", "false;"}},
	// A node whose disk hangs keeps leading, and waits for that disk when it shuts down.
	"hung-leader": {
		{"cluster/condition.go", "all[id].Stall < limit {", "true {"},
		{"cluster/condition.go", "if !n.IsLeader() {", "if true {"},
		{"internal/daemon/shutdown.go", "if !errors.Is(err, redoubt.ErrState) {", "if false {"},
	},
	// Positions between two cuts are offered as recovery points.
	"between-cuts": {{"timeline/cuts.go", "if gap.Hides(p) {", "if false {"}},
	// A VM that has lost its bitmaps is taken to be unchanged.
	"lost-bitmap": {{"source/capturework.go", "(!known || ", "(!known && false || "}},
	// A failback trusts the VM's storage to be the one that reverse replication has opened.
	"stale-storage": {{"source/replicaimage.go", ", g.kind.recheckStorage(ctx))", ")"}},
	// A node starts although its Raft log is corrupt.
	"corrupt-raft-log": {{"cluster/node.go", "refuseCorruptLog(o.Dir)", "error(nil)"}},
	// A restarted node lets a leader replace entries that it has applied.
	"applied-forgotten": {{"cluster/divergence.go", "max(n.catalog.Index(), n.appliedBefore)", "n.catalog.Index()"}},
	// Pruning ignores the retention lock.
	"lock": {{"timeline/keep.go", "out = append(out, Claim{k.Position, LockReason})", "_ = k"}},
	// Compaction keeps only the versions that the newest point sees.
	"dropped-version": {{"target/thin/versions.go", "case !points.need(v.write.LSN, part.until):", "case part.until != 0:"}},
	// disk grow discards what the image holds in the new space.
	"grow-zeroes": {{"source/grow.go", "if zero {", "if true {"}},
	// A host that was reinstalled with other disks is not fenced.
	"reinstalled": {{"target/resync.go", "(h.Inquires() || failedOver || ", "(h.Inquires() || failedOver && false || "}},
	// The index of a node is used with a catalog that was restored from a backup.
	"catalog-restored": {{"target/index/table.go", "tag != 0 && r.tag != 0", "false && r.tag != 0"}},
	// A host that was restored to before a disk grew or was added cannot be resynchronised.
	"restored-disks": {{"source/resync.go", "if err := m.matchForResync(w); err != nil {", "if err := error(nil); err != nil {"}},
}

// BuildBroken builds the test binary of the package pkg with the named fix disabled, and returns
// its path in dir. root is the folder of the module.
func BuildBroken(ctx context.Context, root, pkg, name, dir string) (string, error) {
	overlay, err := writeOverlay(root, name, dir)
	if err != nil {
		return "", err
	}
	program := filepath.Join(dir, "broken.test")
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-trimpath", "-overlay", overlay, "-o", program, pkg)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build with %s disabled: %w\n%s", name, err, out)
	}
	return program, nil
}

// writeOverlay writes the edited files and the list for go build -overlay into dir.
func writeOverlay(root, name, dir string) (string, error) {
	edits := breakages[name]
	if edits == nil {
		return "", fmt.Errorf("unknown broken build %q; there are: %s", name, strings.Join(slices.Sorted(maps.Keys(breakages)), ", "))
	}
	replace := map[string]string{}
	for i, e := range edits {
		path, err := filepath.Abs(filepath.Join(root, e.file))
		if err != nil {
			return "", err
		}
		from := path
		if edited, ok := replace[path]; ok {
			from = edited
		}
		text, err := os.ReadFile(from)
		if err != nil {
			return "", err
		}
		if n := strings.Count(string(text), e.old); n != 1 {
			return "", fmt.Errorf("broken build %s: %s has %q %d times, not once", name, e.file, e.old, n)
		}
		replace[path] = filepath.Join(dir, fmt.Sprintf("broken%d.go", i))
		if err := os.WriteFile(replace[path], []byte(strings.Replace(string(text), e.old, e.broken, 1)), 0o600); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, list, 0o600)
}
