package service

import (
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// operations describes jobs and runs of plans alike, as the catalog of this node knows them.
func (s *secondary) operations(of catalog.OperationFilter) (out []*adminv1.Operation) {
	list := s.target.Node.Catalog().Operations(of)
	for i := range list {
		out = append(out, operation(&list[i]))
	}
	return out
}

func operation(o *catalog.OperationRecord) *adminv1.Operation {
	out := &adminv1.Operation{
		Id: o.ID(), Group: string(o.Group), Plan: o.Plan, Number: o.Number, Kind: o.Kind, State: o.State, UnderWay: o.UnderWay(),
		By: o.By, Node: string(o.Holder), Term: o.Term, Began: admin.FromNanos(o.Began), Ended: admin.FromNanos(o.Ended), Deadline: admin.FromNanos(o.Deadline),
		Done: o.Done, Total: o.Total, Error: o.Error, Hint: o.Hint,
	}
	for _, s := range o.Steps {
		out.Steps = append(out.Steps, &adminv1.OperationStep{Step: s.Name, State: stepState(s.State, o.State), At: admin.FromNanos(s.At), Note: s.Note})
	}
	return out
}
