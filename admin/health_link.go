package admin

// firstCopy: why there is no recovery point yet.
func (h *health) firstCopy() {
	id, d := h.g.GetId(), h.g.GetDelays()
	switch {
	case d.GetSeeding():
		h.add(false, "seeding", "if it was interrupted, at the secondary: redoubt seed import goes on with it, redoubt resync "+id+" without the rest",
			"a seed is being imported: there is no recovery point yet")
	case d.GetFirstCopy() != "":
		h.add(false, "first-copy-waits", "link.first_copy says so; a seed is written by redoubt seed export "+id+" FILE, at the source",
			"the first copy waits %s: there is no recovery point yet", d.GetFirstCopy())
	default:
		h.add(false, "copying", "", "the first copy is under way: there is no recovery point yet")
	}
}

// limitHint names the limit that a lag comes of, if it does.
func (h *health) limitHint() string {
	if l := h.g.GetDelays().GetLimit(); l != "" {
		return "it is held back by " + l
	}
	return ""
}
