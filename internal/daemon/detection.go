package daemon

import "github.com/redoubt-dr/redoubt/internal/safeguard/detect"

// detectEncryption has a node look for mass encryption in the groups that it owns.
func (t *targetRole) detectEncryption(n *node) {
	t.detector = detect.New(detect.Options{Node: t.node, Store: t.store, Logger: n.log, Now: n.machine.Now, Exempt: t.policies.DetectionOff})
	t.undo.add(inBackground(t.detector.Run))
}
