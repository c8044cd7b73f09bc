package systest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

func TestPointsOfAnExternalSnapshotAreMarked(t *testing.T) {
	b := newHomeBed(t, virt.Domain{}, "")
	b.powerOn()
	snapshot := func(name string) string {
		return fmt.Sprintf("snapshot-create-as %s --disk-only --no-metadata --diskspec vdb,snapshot=no --diskspec vda,file=%s", vmName, filepath.Join(b.home.Dir, name))
	}
	const write = "qemu-monitor-command " + vmName + ` --hmp 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write 4M 1M"'`
	const merge = "blockcommit " + vmName + " vda --active --pivot"
	newestSpan := func(closed bool) *adminv1.OverlaySpan {
		t.Helper()
		var r adminv1.ListPointsResponse
		b.eventually(fmt.Sprint("a span, closed: ", closed), func() bool {
			b.jsonOn(b.away, &r, "points", vmName)
			return len(r.OverlaySpans) > 0 && (r.OverlaySpans[0].After != "") == closed
		})
		return r.OverlaySpans[0]
	}
	const warning = "a state that the guest never had"
	warns := func(want bool, args ...string) {
		t.Helper()
		if out, err := b.typed(b.away, args...).CombinedOutput(); err != nil || strings.Contains(string(out), warning) != want {
			t.Fatalf("%v: want a warning: %v; got %v: %s", args, want, err, out)
		}
	}

	// One virsh runs the whole backup, which is usually over before the next poll.
	b.home.Virsh(snapshot("quick") + "; " + write + "; " + merge)
	quick := newestSpan(true)
	var epoch, lsn uint64
	_, err := fmt.Sscanf(quick.After, "%d:%d", &epoch, &lsn)
	b.must(err)
	inside := fmt.Sprintf("%d:%d", epoch, lsn-1)
	for _, command := range [][]string{{"failover", "test", vmName, "--no-machine"}, {"files", "ls", vmName}, {"export", vmName + "/vda", "--force", "--to", filepath.Join(b.TempDir(), "vda")}} {
		warns(true, append(command, "--at", inside)...)
		warns(false, append(command, "--at", quick.Before)...)
		warns(false, append(command, "--at", quick.After)...)
	}
	b.on(b.away, "failover", "cleanup", vmName)
	b.refuses(b.away, warning, "check", "run", vmName, "--boot", "--at", inside)
	if out := b.on(b.away, "points", vmName); !strings.Contains(out, "external snapshot") || strings.Count(out, "INCONSISTENT") != 2 {
		t.Errorf("points does not mark the span: %s", out)
	}

	// The host's daemon is killed while the overlay exists.
	b.home.Virsh(snapshot("slow"))
	open := newestSpan(false)
	b.restart()
	b.home.Virsh(write + "; " + merge)
	if closed := newestSpan(true); closed.Before != open.Before {
		t.Errorf("the span began after %s, and now begins after %s", open.Before, closed.Before)
	}
	b.home.Virsh(snapshot("unmerged") + "; " + write)
	newestSpan(false)
	warns(true, "failover", "unplanned", vmName, "--no-machine", "--at", inside)
	var lost adminv1.GetLossReceiptResponse
	b.eventually("the host's receipt", func() bool {
		b.jsonOn(b.away, &lost, "failover", "receipt", vmName)
		return lost.GetReceipt().GetUnknownSince() == nil
	})
	if lost.GetReceipt().GetComplete() {
		t.Error("the receipt is complete without the writes in the overlay")
	}
	warns(false, "failover", "change", vmName, "--no-machine", "--at", quick.Before)
	warns(true, "failover", "change", vmName, "--no-machine", "--at", inside)
}
