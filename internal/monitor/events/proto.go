package events

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// Proto returns e as the admin API and exports show it.
func (e *Event) Proto() *adminv1.Event {
	return &adminv1.Event{Seq: e.Seq, Hash: e.Hash.String(), PreviousHash: e.Prev.String(), Time: timestamppb.New(e.Time), Node: e.Node, Person: e.Person,
		Kind: e.Kind, Action: e.Action, Object: e.Object, Id: e.ID, OldValue: e.Old, NewValue: e.New, Outcome: e.Outcome, Codes: e.Codes, Text: e.Text, Hint: e.Hint}
}
