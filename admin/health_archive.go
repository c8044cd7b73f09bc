package admin

import (
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// ArchiveHealth is the part of a node's health that concerns the archive as a whole. a may be nil.
func ArchiveHealth(a *adminv1.Archive) *adminv1.Health {
	h := &assessment{}
	if a.GetError() != "" {
		h.add(health.ArchiveUpkeep.New(a.Error).WithHint(a.Hint))
	}
	return h.sum()
}

// archive adds the reasons that concern the group's archive.
func (h *assessment) archive() {
	a := h.g.GetArchive()
	switch {
	case a.GetNotSetUp():
		h.add(health.ArchiveMissing.New())
	case a.GetFailing():
		h.add(health.ArchiveFailing.New(a.Error).WithHint(a.Hint))
	case a.GetLate():
		h.add(health.ArchiveLate.For(h.id(), a.Schedule))
	}
	if a.GetAbandoned() != "" {
		h.add(health.ArchiveAbandoned.For(h.id(), a.Abandoned, a.AbandonedError))
	}
	if a.GetDamage() != "" {
		h.add(health.ArchiveDamaged.For(h.id(), a.Damage))
	}
	if a.GetVerifyError() != "" {
		h.add(health.ArchiveUnverified.New(a.VerifyError))
	}
	if a.GetKeepLimited() {
		h.add(health.ArchiveLimited.New(a.Schedule))
	}
}
