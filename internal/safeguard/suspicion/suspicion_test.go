package suspicion

import "testing"

func TestOpenSuspicionsAreNeverPushedOut(t *testing.T) {
	var l List
	for range 2 * maxPerGroup {
		l = l.Add(Suspicion{})
	}
	if len(l) != maxPerGroup || l[0].Number != 1 {
		t.Fatalf("%d suspicions, from number %d", len(l), l[0].Number)
	}
	l.Find(5).State = Resolved
	if l = l.Add(Suspicion{}); l.Find(1) == nil || l.Find(5) != nil || l.Find(maxPerGroup+1) == nil {
		t.Errorf("the new suspicion did not replace the closed one: %v", l)
	}
}
