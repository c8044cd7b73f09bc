package events

import (
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

func TestEveryAuditedCallHasASentence(t *testing.T) {
	for method, c := range calls.All() {
		if !c.ReadOnly && phrases[method] == "" {
			t.Errorf("%s is missing from phrases", method)
		}
	}
	for key, phrase := range phrases {
		method, variant, _ := strings.Cut(key, " ")
		used := []string{variant}
		for _, m := range placeholder.FindAllStringSubmatch(phrase, -1) {
			used = append(used, m[3])
		}
		for _, field := range used {
			if field != "" && field != "object" && len(requestFields(&adminv1.Event{Action: method, NewValue: field + "=x"})) != 1 {
				t.Errorf("the request of %s has no field %s", method, field)
			}
		}
		if rest := placeholder.ReplaceAllString(phrase, ""); strings.ContainsAny(rest, "<>[]{}") {
			t.Errorf("the phrase of %s is malformed: %s", key, rest)
		}
	}
}

func TestSentences(t *testing.T) {
	call := func(person, method, object, request, outcome, text string) Event {
		return Event{Kind: KindAction, Node: "t1", Person: person, Action: method, Object: object, New: request, Outcome: outcome, Text: text}
	}
	for _, c := range []struct {
		event Event
		want  string
	}{
		{call("uid 0", "PutPlan", "plan/shop", "name: shop", OK, ""), "root on t1 saved plan shop"},
		{call("uid 1000 at t2", "DrainNode", "node/t3", "name=t3 cancel=true", OK, ""), "local user 1000 on t2 stopped draining node t3"},
		{call("operator/Zoë", "ListFiles", "group/db", "point=latest path=/a point=b <c> wait_seconds=1", OK, "recovery point 1:5"),
			"Zoë listed files in /a point=b <c> of group db (recovery point 1:5)"},
		{call("operator/al", "ForgetGroup", "group/db", "", OK, "waits as request 7"), "al asked to remove group db from the site (waits as request 7)"},
		{call("operator/al", "UnprotectGroup", "group/db", "reason=x alone=true delete_points=true", OK, ""), "al deleted the recovery points of group db, ending its protection: x"},
		{call("operator/al", "CommitFailover", "group/db", "", Failed, "no quorum"), "al could not commit the failover of group db: no quorum"},
		{call("operator/al", "SetSafeguards", Site, "delay=168h0m0s", OK, ""), "al changed the safeguards, with a delay of 7d"},
		{call("viewer/vi", "PauseGroup", Site, "", Denied, ""), "vi was not allowed to pause a group"},
		{call("source/s1", "GetStatus", Site, "", Denied, ""), "host s1 was not allowed to view the site"},
		{call("", "Join", Site, "", Denied, ""), "An unknown visitor was not allowed to join the site"},
		{call("operator/al", "Future", Site, "", OK, ""), "al called Future"},
		{Event{Kind: KindQuorum, Action: "lose", Object: "node/t1", Outcome: Failed}, "Node t1 lost contact with the majority of the nodes"},
		{Event{Kind: KindHealth, Action: ActionChange, Object: Site, Old: Normal, New: Warning, Text: "a\nb"}, "The health of the site changed to Warning: a; b"},
		{Event{Kind: KindJob, Action: "planned-failover", Object: "group/db", Old: "running", New: "done", Outcome: OK}, "The planned failover of group db finished"},
		{Event{Kind: KindCheck, Action: "ok", Object: "group/db", New: "1:5", Outcome: Failed}, "The recovery check ok of group db failed at recovery point 1:5"},
		{Event{Kind: KindArchive, Action: "upload", Object: "group/db", Outcome: Failed}, "Redoubt could not archive group db"},
	} {
		if got := Sentence(c.event.Proto()); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestPeopleAreFoundByTheNamesShown(t *testing.T) {
	for name, want := range map[string]bool{"root": true, "root on t1": true, "uid 0": true, "root on t2": false, "roo": false} {
		if q := (Query{Person: name}); q.matches(Event{Seq: 1, Person: "uid 0", Node: "t1"}) != want {
			t.Errorf("%q: want %v", name, want)
		}
	}
}
