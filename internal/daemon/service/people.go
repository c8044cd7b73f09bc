package service

import (
	"slices"

	"github.com/redoubt-dr/redoubt/console"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/plan"
)

// nameInUse returns why an operator's name belongs to a person who may have no certificate of the
// site, or "" if this node knows of no such person.
func (s *Service) nameInUse(id pki.Identity) string {
	if id.Role != pki.RoleOperator {
		return ""
	}
	for _, stored := range s.enrolment.target.Node.Catalog().RecoveryPlans() {
		if p, err := plan.Stored(stored.Text); err == nil && namesOperator(p, id.Name) {
			return "plan " + stored.Name + " lists an operator of that name"
		}
	}
	if c, err := s.served(); err == nil && c.MaySignIn(console.Person{Name: id.Name, Role: id.Role}) {
		return "a user of the console may have that name"
	}
	return ""
}

// namesOperator reports whether a confirmation of the plan names the operator.
func namesOperator(p *plan.Plan, operator string) bool {
	for _, stage := range p.Stages {
		for _, action := range slices.Concat(stage.Pre, stage.Post, stage.Cleanup) {
			if slices.Contains(action.Operators, operator) {
				return true
			}
		}
	}
	return false
}
