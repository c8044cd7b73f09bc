package admin

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// verification adds the reasons that concern the equality of the two sites.
func (h *assessment) verification() {
	id, state, st := h.g.GetId(), h.g.GetState(), h.g.GetVerify()
	if v := st.GetLast(); v.GetDifferingBlocks() > 0 && state != states.Resyncing {
		h.add(health.Differs.New(v.DifferingBlocks, v.Epoch, v.Lsn).WithHint(DifferenceHint(id, h.g, v)))
	}
	// Damaged production is the reason "failed" already.
	if p := h.g.GetReverse().GetProof(); p.GetError() != "" && !p.GetProductionDamaged() && h.g.GetReverse().GetConnected() {
		h.add(health.Unproven.New(p.Error).WithHint(p.Hint))
	}
	if Damaged(st) {
		h.add(health.PossibleDamage.For(h.id(), st.Suspicion))
		return
	}
	// In the other states the sites are known not to be equal, and that is a reason already.
	if !slices.Contains([]string{states.Protected, states.Paused, states.ReverseReplicating, states.Replica}, state) {
		return
	}
	hint := ""
	if st.GetObstacle() != "" {
		hint = "verification cannot continue: " + st.Obstacle
	}
	switch {
	case st.GetSuspicion() != "":
		h.add(health.Unverified.For(h.id(), st.Suspicion).WithHint(hint))
	case st.GetOverdue():
		h.add(health.VerificationOverdue.For(h.id(), st.GetOverdueAt().AsTime()).WithHint(hint))
	}
}

// Damaged reports whether the host may have replicated damage, which no comparison can find.
func Damaged(st *adminv1.VerifyStatus) bool {
	return trust.State(st.GetTrust().GetState()) == trust.Damaged
}

// DifferenceHint says which site has changed according to a verification that found a difference,
// and what to do about it in the group's state.
func DifferenceHint(group string, g *adminv1.Group, v *adminv1.Verification) string {
	if states.IsFailedOver(g.GetState()) {
		return "reverse replication saves the host's differing blocks as a branch and then overwrites them; run redoubt reverse " + group + " --wait. " +
			"If that finds the production disks damaged, the host has copied the damage: run redoubt failback " + group + " --unproven, and then redoubt repair " + group
	}
	repair := "run `redoubt repair " + group + "` to restore the host's blocks from the secondary site"
	if g.GetCapture() != nil { // Redoubt writes to such a VM's disks only in a failback
		repair = "run `redoubt failover unplanned " + group + "` and then fail back"
	}
	resync := "run `redoubt resync " + group + "` on a node to send the host's content to the secondary site"
	switch source, secondary := v.GetChangedAtSourceBlocks(), v.GetChangedAtSecondaryBlocks(); {
	case source > 0 && secondary == 0:
		return fmt.Sprintf("%d of the differing blocks were changed on the host outside Redoubt. If the change is damage, %s; if it was intended, %s", source, repair, resync)
	case secondary > 0 && source == 0:
		return fmt.Sprintf("%d of the differing blocks are wrong at the secondary site: they changed there, but are unchanged on the host since they were last verified; %s", secondary, resync)
	}
	return "look for programs that write to the host's images, and check its disks. If the host's data is correct, " + resync + "; otherwise " + repair
}

// DamageHint says what to do when damage to an image may have been replicated.
func DamageHint(group string) string {
	return health.PossibleDamage.For(redoubt.GroupID(group), "").Hint
}
