package console

import (
	"slices"

	"github.com/redoubt-dr/redoubt/internal/config"
	"github.com/redoubt-dr/redoubt/internal/pki"
)

// claims are what an identity provider says of a person.
type claims map[string]any

func (c claims) complete(o *config.OIDC) bool {
	return c[o.NameClaim] != nil && c[o.GroupsClaim] != nil
}

// person gives the first of the roles operator, keeper and viewer that a group grants.
func (c claims) person(o *config.OIDC) (who Person, err error) {
	groups, ok := c[o.GroupsClaim].([]any)
	if !ok { // some providers make no list of one group
		groups = []any{c[o.GroupsClaim]}
	}
	member := func(group string) bool { return slices.Contains(groups, any(group)) }
	who.Name, _ = c[o.NameClaim].(string)
	switch {
	case who.Name == "":
		return who, denied("sign in", "the identity provider gives no "+o.NameClaim, "set console.oidc.name_claim to a claim that it gives")
	case o.NameClaim == "email" && (c["email_verified"] == false || c["email_verified"] == "false"):
		return who, denied("sign in", who.Name+" is not verified", "verify the address at the identity provider")
	case slices.ContainsFunc(o.Operators, member):
		who.Role = pki.RoleOperator
	case slices.ContainsFunc(o.Keepers, member):
		who.Role = pki.RoleKeeper
	case slices.ContainsFunc(o.Viewers, member):
		who.Role = pki.RoleViewer
	default:
		return who, denied("sign in", who.Name+" is in no group that has a role here",
			"the claim "+o.GroupsClaim+" must name one of console.oidc.operators, keepers or viewers")
	}
	return who, who.check()
}
