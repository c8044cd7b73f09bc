package simulator

// checkEventLog fails unless the event log verifies. After a mishap has destroyed or restored a
// node's files, it must verify once the operator has accepted the break. The report and the
// alerts, which are derived from the log, must be readable.
func (s *site) checkEventLog() {
	node := s.answeringNode()
	if node == nil {
		return
	}
	if s.victim != nil || s.model.siteRestored {
		s.redoubt(node, "events", "accept", "files were lost")
	}
	if ok, output := s.redoubt(node, "events", "verify"); !ok {
		fail("broken event log", "%s", output)
	}
	for _, command := range [][]string{{"report"}, {"alert", "list"}, {"alert", "incidents"}} {
		if ok, output := s.redoubt(node, command...); !ok {
			fail("unreadable report or alerts", "%s", output)
		}
	}
}
