package doctor

import (
	"errors"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/internal/site/checklist"
)

func TestWhatIsSetUpButUnprovenStaysOpen(t *testing.T) {
	rotating := keyring.Status{Exists: true, Encrypt: true, Verified: time.Now(), Pending: keyring.Wrapped{Public: "age1"}}
	one := []string{"db"}
	for _, p := range []Progress{
		{Groups: 2, Untested: one, Unlocked: one, HasArchive: true, Unarchived: one},
		{Groups: 2, Untested: one, Unlocked: one, HasArchive: true, Unscheduled: one},
		{},
		{WaitingHosts: 1, Groups: 1, Untested: one, Unlocked: one, Unarchived: one, Keys: keyring.Status{Exists: true, Encrypt: true}, Channels: 1, Nodes: 2, HasArchive: true},
		{Keys: rotating, Delivering: 1, Errors: map[string]error{checklist.Alert: redoubt.ErrCorrupt}},
	} {
		found := p.Checklist()
		for i, f := range found {
			if f.Item.Name != checklist.Items[i] || f.Item.State != checklist.Open || f.Fix == "" {
				t.Errorf("want %s open and with a fix: %v", checklist.Items[i], f)
			}
		}
		if found.Count(Problem) > 0 {
			t.Errorf("an open item changes doctor's exit code: %v", found)
		}
	}
}

func TestADismissalSilencesOnlyAnOpenItem(t *testing.T) {
	p := Progress{Nodes: 3}
	p.Dismissed = map[string]checklist.Dismissal{checklist.Alert: {By: "alice"}, checklist.Nodes: {By: "alice"}}
	found := p.Checklist()
	expect(t, found, Alerts, Note, "dismissed by alice")
	if found.Count(Warning) != 0 || found.Count(OK) != 1 {
		t.Errorf("want no warning, and the nodes done: %v", found)
	}
}

func TestAnOlderDaemonsAnswerIsNoChecklist(t *testing.T) {
	if _, err := Passed(Alerts, "alert channels: 1").Items(); !errors.Is(err, redoubt.ErrVersion) {
		t.Errorf("got %v", err)
	}
}
