package home

import (
	"errors"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

func TestProblemsHaveKinds(t *testing.T) {
	for _, state := range []libvirt.State{libvirt.Off, libvirt.Running} {
		for unchanged, want := range map[bool]string{false: vm.ProblemStaleOverlays, true: vm.ProblemOther} {
			hint, held := explainHold("web", state, unchanged)
			if !errors.Is(held, errHeld) || kindOf(held) != want || strings.Contains(hint, "merge no overlay") == unchanged {
				t.Errorf("%s, unchanged %t: %v; %s", state, unchanged, held, hint)
			}
		}
	}
	if err := trouble("web", "", "%w: vda", errHalfMerged); kindOf(err) != vm.ProblemHalfMerged {
		t.Errorf("an unmerged disk: %v", err)
	}
}
