package console

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// claims are what an identity provider says of a person.
type claims map[string]any

// get returns a claim, or nil. If no claim has the whole name, dots lead into objects, as in
// realm_access.roles.
func (c claims) get(name string) any {
	if v, ok := c[name]; ok {
		return v
	}
	outer, rest, _ := strings.Cut(name, ".")
	if inner, ok := c[outer].(map[string]any); ok {
		return claims(inner).get(rest)
	}
	return nil
}

func (c claims) complete(o *config.OIDC) bool {
	return c.get(o.NameClaim) != nil && c.get(o.GroupsClaim) != nil
}

// person gives the first of the roles operator, keeper and viewer that a group grants.
func (c claims) person(o *config.OIDC) (who Person, err error) {
	groups, ok := c.get(o.GroupsClaim).([]any)
	if !ok { // some providers make no list of one group
		groups = []any{c.get(o.GroupsClaim)}
	}
	member := func(group string) bool { return slices.Contains(groups, any(group)) }
	usesEmail := o.NameClaim == "email" || o.GroupsClaim == "email"
	who.Name, _ = c.get(o.NameClaim).(string)
	switch {
	case who.Name == "":
		return who, c.missing(o.NameClaim, "set console.oidc.name_claim to one of the claims that the provider sends, such as email")
	case usesEmail && (c["email_verified"] == false || c["email_verified"] == "false"):
		return who, denied("sign in", "the email address of "+who.Name+" is not verified", "verify the email address at the identity provider")
	case slices.ContainsFunc(o.Operators, member):
		who.Role = pki.RoleOperator
	case slices.ContainsFunc(o.Keepers, member):
		who.Role = pki.RoleKeeper
	case slices.ContainsFunc(o.Viewers, member):
		who.Role = pki.RoleViewer
	case c.get(o.GroupsClaim) != nil:
		return who, denied("sign in", fmt.Sprintf("%s is in no group of users that has a role in this console; the identity provider's claim %s lists the user's groups as %q", who.Name, o.GroupsClaim, groups),
			"list one of the user's groups, exactly as shown, in console.oidc.operators, keepers or viewers")
	case c.get("_claim_names."+o.GroupsClaim) != nil:
		return who, denied("sign in", "the identity provider left out the claim "+o.GroupsClaim+" of "+who.Name+"; Entra ID does this for users in more than 200 groups",
			"assign app roles and set console.oidc.groups_claim to roles, or send only the groups that are assigned to the application")
	default:
		return who, c.missing(o.GroupsClaim, "configure the provider to add the claim to the ID token, or change console.oidc.groups_claim: see docs/guides/console.md")
	}
	return who, who.check()
}

// missing returns the error for a claim that the provider did not send.
func (c claims) missing(name, hint string) error {
	return denied("sign in", fmt.Sprintf("the identity provider did not send the claim %s; it sent only %s", name, strings.Join(slices.Sorted(maps.Keys(c)), ", ")), hint)
}
