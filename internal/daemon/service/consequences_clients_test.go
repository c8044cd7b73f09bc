package service

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func usedExport(kind string, vm *adminv1.Placement, programs ...string) *adminv1.Export {
	d := &adminv1.Disk{Name: "a", Programs: programs, Clients: uint32(len(programs)), Unfrozen: len(programs) > 0}
	return &adminv1.Export{Id: "x", Group: "g", Kind: kind, Node: "n", Placement: vm, Disks: []*adminv1.Disk{d}}
}

func TestWhichClientsNeedAcceptance(t *testing.T) {
	running, off := &adminv1.Placement{Runner: "r", State: "ready"}, &adminv1.Placement{Runner: "r", State: "off"}
	lost := &adminv1.Placement{Runner: "r", State: "unreachable"}
	frozen := usedExport("production", nil, "nbdfuse")
	frozen.Disks[0].Unfrozen = false
	for name, c := range map[string]struct {
		list    []*adminv1.Consequence
		refused bool
	}{
		"planned, unused":             {plannedClients([]*adminv1.Export{usedExport("production", nil)}, false), false},
		"planned, in use":             {plannedClients([]*adminv1.Export{usedExport("production", nil, "qemu-io")}, false), true},
		"planned, frozen by hooks":    {plannedClients([]*adminv1.Export{frozen}, false), false},
		"planned, a test is in use":   {plannedClients([]*adminv1.Export{usedExport("test", nil, "qemu-io")}, false), false},
		"failback shuts its VM down":  {failbackClients(usedExport("failover", running, "redoubtd"), true), false},
		"failback leaves its VM":      {failbackClients(usedExport("failover", running, "redoubtd"), false), true},
		"failback, a second client":   {failbackClients(usedExport("failover", running, "redoubtd", "qemu-io"), true), true},
		"failback, the VM is off":     {failbackClients(usedExport("failover", off, "qemu-io"), true), true},
		"failback, the runner's lost": {failbackClients(usedExport("failover", lost, "redoubtd"), false), false},
		"cancel, in use":              {replacedClients(usedExport("failover", nil, "qemu-io")), true},
		"cancel, the VM runs":         {replacedClients(usedExport("failover", running, "redoubtd")), true},
		"cancel, the node is lost":    {replacedClients(nil), false},
	} {
		if refused := !acceptsAll(t.Context(), c.list...); refused != c.refused {
			t.Errorf("%s: refused is %t with %v", name, refused, c.list)
		}
	}
}

func TestAcceptingAClientDoesNotAcceptALaterOne(t *testing.T) {
	ctx := t.Context()
	for _, c := range replacedClients(usedExport("failover", nil, "first", "second")) {
		ctx = admin.Accepting(ctx, c.Id)
	}
	if !acceptsAll(ctx, replacedClients(usedExport("failover", nil, "second"))...) {
		t.Error("the exit of one client has undone the acceptance of the other")
	}
	if acceptsAll(ctx, replacedClients(usedExport("failover", nil, "second", "third"))...) {
		t.Error("a later client is accepted")
	}
}

func TestAClientThatHasJustExitedDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listedFor := func(looks int) []*adminv1.Consequence {
			return onceSettled(context.Background(), func() []*adminv1.Consequence {
				if looks--; looks < 0 {
					return nil
				}
				return replacedClients(usedExport("failover", nil, "qemu-io"))
			})
		}
		if list := listedFor(3); list != nil {
			t.Errorf("a client that is gone after a moment: %v", list)
		}
		if listedFor(1000) == nil {
			t.Error("a client that stays is not reported")
		}
	})
}
