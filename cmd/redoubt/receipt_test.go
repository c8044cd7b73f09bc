package main

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestReceiptSaysWhatItLacks(t *testing.T) {
	writes, disks, now := make([]*adminv1.LostWrite, 312), []*adminv1.DiskExtents{{Name: "data"}}, timestamppb.Now()
	for i := range writes {
		writes[i] = &adminv1.LostWrite{}
	}
	for name, c := range map[string]struct {
		receipt   *adminv1.LossReceipt
		max       uint32
		want, not []string
	}{
		"the host is away": {&adminv1.LossReceipt{Records: 5, UnknownSince: now}, 1000,
			[]string{"at least 5 writes", "when it reconnects"}, nil},
		"the host's own": {&adminv1.LossReceipt{Complete: true, Records: 312, KeptElsewhere: 6008, Writes: writes, FirstTime: now}, 1000,
			[]string{"NO: this host lists only", "6320 writes; this host has only the newest 312"}, []string{"yes"}},
		"pruned": {&adminv1.LossReceipt{Records: 6320, Writes: writes, Disks: disks, Truncated: true}, 1000,
			[]string{"has reported what it has", "6320 writes", "6008 older writes cannot be listed"}, []string{"reconnects", "--max"}},
		"reported, but a bound": {&adminv1.LossReceipt{Records: 312, Writes: writes, Disks: disks, FirstTime: now}, 1000,
			[]string{"has reported what it has"}, []string{"reconnects"}},
		"cut short": {&adminv1.LossReceipt{Complete: true, Records: 6320, Writes: writes, Disks: disks, FirstTime: now, Truncated: true}, 312,
			[]string{"yes", "6008 more; raise --max"}, []string{"pruned"}},
	} {
		var out strings.Builder
		printReceipt(&out, c.receipt, c.max)
		text := strings.Join(strings.Fields(out.String()), " ")
		for _, s := range c.want {
			if !strings.Contains(text, s) {
				t.Errorf("%s: %q is missing from %.900s", name, s, text)
			}
		}
		for _, s := range c.not {
			if strings.Contains(text, s) {
				t.Errorf("%s: %q is in %.900s", name, s, text)
			}
		}
	}
}
