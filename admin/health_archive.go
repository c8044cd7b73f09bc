package admin

import adminv1 "github.com/redoubt-dr/redoubt/admin/v1"

// ArchiveHealth is the part of a node's health that concerns the archive as a whole. a may be nil.
func ArchiveHealth(a *adminv1.Archive) *adminv1.Health {
	h := &health{}
	if a.GetError() != "" {
		h.add(false, "archive-upkeep", a.Hint, "the daily check of the archive's bucket fails: %s", a.Error)
	}
	return h.sum()
}

// archive adds the reasons that concern the group's archive.
func (h *health) archive() {
	a, id := h.g.GetArchive(), h.g.GetId()
	switch {
	case a.GetNotSetUp():
		h.add(false, "archive-missing", "see redoubt archive setup --help", "a policy asks for the group to be archived, but the site has no archive")
	case a.GetFailing():
		h.add(false, "archive-failing", a.Hint, "archiving fails: %s", a.Error)
	case a.GetLate():
		h.add(false, "archive-late", "if uploads are too slow, raise the archive's --rate or the policy's interval; see redoubt archive status "+id,
			"no point has been archived for more than two intervals of the schedule %q", a.Schedule)
	}
	if a.GetDamage() != "" {
		h.add(false, "archive-damaged", "if the newest point is damaged, the next upload sends all data again; to start it now, run redoubt archive now "+id, "the archive is damaged: %s", a.Damage)
	}
	if a.GetVerifyError() != "" {
		h.add(false, "archive-unverified", "check that the archive's credentials may list and read the bucket", "the archive cannot be verified: %s", a.VerifyError)
	}
	if a.GetKeepLimited() {
		h.add(false, "archive-limited", "shorten the policy's archive.keep, or set up the archive again with a longer --max-keep",
			"archived points are kept for less time than the schedule %q asks, because the site's maximum is shorter", a.Schedule)
	}
}
