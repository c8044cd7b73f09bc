package admin

// firstCopy: why there is no recovery point yet.
func (h *health) firstCopy() {
	id, d := h.g.GetId(), h.g.GetDelays()
	switch {
	case d.GetSeeding():
		h.add(false, "seeding", "if the import was interrupted, run `redoubt seed import` again at the secondary site, or run `redoubt resync "+id+"` to copy the rest over the network",
			"a seed is being imported: there is no recovery point yet")
	case d.GetFirstCopy() != "":
		h.add(false, "first-copy-waits", "the setting link.first_copy causes this; to create a seed, run `redoubt seed export "+id+" FILE` on the protected host",
			"the first copy waits %s: there is no recovery point yet", d.GetFirstCopy())
	default:
		h.add(false, "copying", "", "the first copy is in progress: there is no recovery point yet")
	}
}

// limitHint names the limit that a lag comes of, if it does.
func (h *health) limitHint() string {
	if l := h.g.GetDelays().GetLimit(); l != "" {
		return "replication is held back by " + l
	}
	return ""
}
