package catalog

import (
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestEveryStoredPointCanBePromoted(t *testing.T) {
	for _, sit := range situations() {
		if !sit.points || sit.state == StateFailingOver {
			continue
		}
		t.Run(sit.state.String()+" "+sit.name, func(t *testing.T) {
			m := newMachine(t, 3)
			sit.build(m)
			to := func(lsn redoubt.LSN) Command {
				g := m.group("g")
				p := Promote{Group: "g", Kind: PromoteChange, Point: redoubt.Position{Epoch: 1, LSN: lsn}, NewEpoch: g.Epoch + 1, Writer: "target/n1"}
				if g.Writer == SourceWriter(g.Source) {
					p.Kind = PromoteUnplanned
				}
				return p.For(&g)
			}
			for _, lsn := range []redoubt.LSN{6, 10, 5, 9} { // 10 and 9 are on a branch by then
				m.refused(to(4), redoubt.ErrNotFound)
				m.refused(to(11), redoubt.ErrNotFound)
				g := m.must(to(lsn)).(Group)
				if g.State == StateFailoverCommitPending {
					g = m.must(CommitFailover{Group: "g", Epoch: g.Epoch}).(Group)
				}
				if g.State != StateFailedOver || g.Prior != StateNone || g.Base() != (redoubt.Position{Epoch: 1, LSN: lsn}) {
					t.Fatalf("after promoting 1:%d: %+v", lsn, g)
				}
				m.commit("g", 2)
			}
		})
	}
}

// Released versions refuse these commands, and store the refusal.
func TestPromoteIsRefusedAsBefore(t *testing.T) {
	for state, want := range map[State]string{StateUnprotected: "failover test, group unprotect --delete-points", StateFailedOver: "reverse, failover test"} {
		for _, kind := range []PromoteKind{PromoteUnplanned, PromoteChange} {
			m := newMachine(t, 3)
			g := inState(m, state)
			p := Promote{Group: "g", Kind: kind, Point: g.Committed, NewEpoch: g.Epoch + 1, Writer: "target/n1"}
			if _, err := p.apply(m.s); !strings.HasSuffix(redoubt.Hint(err), want) {
				t.Errorf("%s in %s: %v, hint %q", kind, state, err, redoubt.Hint(err))
			}
			if p.For(&g).kind() != PromoteAny(p).kind() {
				t.Errorf("%s in %s would be proposed as the command that is refused", kind, state)
			}
		}
	}
}

func TestNewCommandInAJobNeedsItsSet(t *testing.T) {
	newCommands[kindRevealEpoch] = 10
	defer delete(newCommands, kindRevealEpoch)
	if got := CommandSet(BeginJob{Do: RevealEpoch{}}); got != 10 || CommandSet(BeginJob{Do: Promote{}}) != 0 {
		t.Errorf("the job with a new command needs set %d, want 10, and other jobs none", got)
	}
}
