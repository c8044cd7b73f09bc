package alert

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// A thousand groups fail over one minute, and recover over another.
func TestAStormGivesOneMessageAndOneForItsEnd(t *testing.T) {
	const groups = 1000
	for _, hold := range []time.Duration{time.Second, defaultHold} {
		tr := &tracker{settings: &settings{Hold: hold, Repeat: defaultRepeat}, incidents: map[string]*incident{}}
		var sent []*message
		for second := range 600 {
			tr.now = time.Unix(1e9+int64(second), 0)
			for g := range groups {
				name := fmt.Sprint("group/g", g)
				switch second - g*60/groups {
				case 0:
					tr.observe(subject{key: name, object: name}, tr.now, *critical("silent", "no contact", ""))
				case 300:
					tr.observe(subject{key: name, object: name}, tr.now, problem{})
				}
			}
			sent = append(sent, tr.announce(nil)...)
		}
		if len(sent) != 2 || sent[0].Type != typeFiring || sent[1].Type != typeResolved {
			t.Fatalf("hold %s: %d messages, want a start and an end", hold, len(sent))
		}
		if len(sent[0].Items) != groups || !slices.EqualFunc(sent[0].Items, sent[1].Items, func(a, b item) bool { return a.ID == b.ID }) {
			t.Errorf("hold %s: the messages do not have the same %d incidents", hold, groups)
		}
	}
}
