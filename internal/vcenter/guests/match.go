package guests

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// members returns the site's protected servers. It leaves out those with a document that cannot be
// read, which health reports.
func members(c *catalog.Catalog) (all []*member) {
	for _, g := range c.Groups() {
		if m, err := memberOf(c, g); m != nil && err == nil {
			all = append(all, m)
		}
	}
	return all
}

// match returns the record that each server should have, given the inventory. A server that is not a
// VMware guest gets nil.
func match(servers []*member, vms []vcenter.VM) []*Record {
	matcher, records := vcenter.NewMatcher(vms), make([]*Record, len(servers))
	claims := map[vcenter.Ref][]int{}
	for i, m := range servers {
		if records[i] = m.match(matcher, vms); records[i] != nil && records[i].VM != (vcenter.Ref{}) {
			claims[records[i].VM] = append(claims[records[i].VM], i)
		}
	}
	for _, rivals := range claims {
		for _, i := range rivals {
			var others []string
			for _, j := range rivals {
				if j != i && servers[j].rank() >= servers[i].rank() {
					others = append(others, string(servers[j].group.ID))
				}
			}
			if len(others) > 0 {
				records[i] = &Record{GroupUUID: servers[i].group.UUID, Problem: &vcenter.Failure{Cause: vcenter.ErrAmbiguous,
					Message: fmt.Sprintf("VM %s also matches the server of group %s", records[i].Path, strings.Join(others, ", ")),
					Hint:    "stop protecting the group that is not this VM"}}
			}
		}
	}
	return records
}

// rank decides between servers that match the same VM. A server reports its own identity, so a new one
// must not take the VM from a group that is still protected.
func (m *member) rank() (rank int) {
	if m.group.State != catalog.StateUnprotected {
		rank += 2
	}
	if m.hasVM() {
		rank++
	}
	return rank
}

func (m *member) hasVM() bool { return m.record != nil && m.record.VM != vcenter.Ref{} }

// match keeps a VM that is already recorded, whatever the inventory has.
func (m *member) match(matcher vcenter.Matcher, vms []vcenter.VM) *Record {
	r, macs := Record{GroupUUID: m.group.UUID}, m.macs
	if m.hasVM() {
		r = *m.record
		if i := slices.IndexFunc(vms, func(vm vcenter.VM) bool { return vm.Ref == r.VM }); i >= 0 {
			macs = slices.Concat(macs, vms[i].MACs) // Its network card may have been replaced.
		}
	}
	vm, err := matcher.Match(m.identity, macs)
	r.Problem, _ = errors.AsType[*vcenter.Failure](err)
	switch gone := errors.Is(err, vcenter.ErrNoVM); {
	case gone && !m.hasVM():
		return nil
	case gone:
		r.Problem = &vcenter.Failure{Cause: vcenter.ErrNoVM, Message: "vCenter no longer lists VM " + r.Path,
			Hint: "check that the site's vCenter user may see the VM; if the server has left this vCenter, run redoubt vcenter forget " + string(m.group.ID)}
	case err != nil:
	case m.hasVM() && vm.Ref != r.VM:
		r.Problem = &vcenter.Failure{Cause: vcenter.ErrAmbiguous, Message: "VM " + vm.Path() + " has the server's UUID, but is not the VM that was recorded",
			Hint: "if the server now runs on that VM, run redoubt vcenter forget " + string(m.group.ID)}
	default:
		r.VM, r.Path = vm.Ref, vm.Path()
	}
	return &r
}
