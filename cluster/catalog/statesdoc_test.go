package catalog

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

//go:generate go test -run ^TestStatesAreDocumented$ -args -write

var write = flag.Bool("write", false, "write docs/reference/states.md instead of comparing it")

// docs/reference/states.md is made from the table, so it cannot say anything else.
func TestStatesAreDocumented(t *testing.T) {
	const path = "../../docs/reference/states.md"
	want := statesDoc()
	if *write {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	got, err := os.ReadFile(path)
	if err != nil || string(got) != want {
		t.Errorf("docs/reference/states.md is not what the table says (%v): go generate ./cluster/catalog", err)
	}
	for _, s := range States() {
		if s.Meaning() == "" {
			t.Errorf("%s has no meaning", s)
		}
	}
	for _, o := range Operations() {
		if o.Meaning() == "" {
			t.Errorf("%s has no meaning", o)
		}
	}
}

func statesDoc() string {
	var b strings.Builder
	b.WriteString(`# States and operations

A group is always in one state, which determines the operations that it allows.
` + "`redoubt group show`" + ` lists them. Any other operation fails with the error code ` + "`state`" + ` and
changes nothing. Host commands such as disk add and group remove are not listed here.

<!-- Generated from cluster/catalog/transitions.go by: go generate ./cluster/catalog -->

| State | Meaning |
|---|---|
`)
	for _, s := range States() {
		fmt.Fprintf(&b, "| %s | %s |\n", s, s.Meaning())
	}
	b.WriteString("\n| Operation | Command | What it does |\n|---|---|---|\n")
	for _, o := range Operations() {
		command := ""
		if c := o.Command(); c != "" {
			command = "`" + c + "`"
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", o, command, o.Meaning())
	}
	b.WriteString(`
## Allowed operations

Each row gives a state, an operation that it allows, and the resulting state. In ReverseReplicating,
PlannedFailover is the failback.

| State | Operation | Next state |
|---|---|---|
`)
	for _, s := range States() {
		for _, tr := range Transitions(s) {
			if s == StateReverseReplicating && tr.Op == OpUnplannedFailover {
				continue // no command requests this transition
			}
			fmt.Fprintf(&b, "| %s | %s | %s |\n", s, tr.Op, destination(s, tr))
		}
	}
	b.WriteString(`
- A paused group allows an operation only if its state before the pause allowed it too. Resume
  returns to that state.
- TestFailover, PlannedFailover and UnplannedFailover fail if the group has no recovery point.
- A group is FailingOver while the job of a planned failover or failback runs.
- A group becomes ResyncRequired when replication cannot continue from the last stored write.
- Committing a planned failover starts reverse replication automatically.
- If the node with the production disks fails, UnplannedFailover is also allowed in FailedOver and
  ReverseReplicating. Another node opens a stored recovery point, and the group becomes FailedOver.
- After the commit, ChangeRecoveryPoint needs a point other than the latest, and stops reverse replication.
- InitialSync and Resyncing change to Protected when the copy is complete. A group that is paused
  at that moment stays paused, and resumes as Protected.
- A cancelled failover returns the group to its previous state, but a paused group resumes.
`)
	return b.String()
}

func destination(s State, tr Transition) string {
	next := tr.Next.String()
	switch {
	case tr.Next == s:
		next = "unchanged"
	case tr.Next == StateNone:
		next = "the previous state"
	}
	if tr.WithPoints != StateNone {
		next += ", or " + tr.WithPoints.String() + " if the group has recovery points"
	}
	return next
}
