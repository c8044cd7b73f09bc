package sitesettings

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vcenter/guests"
	"github.com/redoubt-dr/redoubt/timeline"
)

// This file reads the sections events, vcenter, shares and safeguards.

func (p *parser) events() {
	t := p.text.Events
	if t == nil {
		return
	}
	f := &Forwarding{To: t.Forward, CA: p.value("events.ca", t.CA)}
	p.file.Forwarding, p.file.keys[settingForwarding] = f, "events"
	if *t != (eventsText{}) {
		p.check("events.forward", events.CheckDestination(f.To, f.CA))
	}
}

func (p *parser) vcenter() {
	t := p.text.VCenter
	if t == nil {
		return
	}
	v := &VCenter{allowMissingPrivileges: t.AllowMissingPrivileges}
	p.file.VCenter, p.file.keys[settingVCenter] = v, "vcenter"
	if *t == (vcenterText{}) {
		return
	}
	switch {
	case t.Address == "" || t.User == "" || t.Password == nil:
		p.Add("vcenter", "a connection needs address, user and password", "for the password, "+referenceHint)
		return
	case t.Fingerprint != "" && t.CA != nil:
		p.Add("vcenter.ca", "cannot be combined with fingerprint", "leave out one of them")
		return
	}
	var err error
	v.Connection, err = guests.Canonical(vcenter.Connection{Address: t.Address, User: t.User, Password: standIn("password"), Fingerprint: t.Fingerprint, CA: p.value("vcenter.ca", t.CA)})
	p.check("vcenter", err)
	faults := len(p.Faults)
	v.Password = p.secret("vcenter.password", t.Password)
	if isReference(t.Password) && len(p.Faults) > faults { // An operator may not set the password, and so need not have it.
		fault := p.Faults[faults]
		v.unreadable, p.Faults = refusal(redoubt.ErrInvalid, fault.Hint, "the password: %s", fault.Message), p.Faults[:faults]
	}
}

// shareFlagsAsKeys adapts the hints that were written for "disk share".
var shareFlagsAsKeys = strings.NewReplacer("with --initiator", "in initiators", "--secret-file", "secret", "--no-chap", "no_chap", "--portal", "portals")

func (p *parser) shares() {
	if p.text.Shares != nil {
		p.file.Shares = []*adminv1.ShareDiskRequest{}
	}
	each(p, "shares", p.text.Shares, func(key string, t shareText) {
		faults := len(p.Faults)
		p.CheckName(key+".group", "group", t.Group)
		p.CheckName(key+".disk", "disk", t.Disk)
		q := &adminv1.ShareDiskRequest{Group: t.Group, Disk: t.Disk, Test: t.Test, Initiators: t.Initiators, Secret: p.secret(key+".secret", t.Secret),
			NoChap: t.NoChap, WriteThrough: t.WriteThrough, Portals: t.Portals}
		if first, twice := p.file.keys[shareSetting(q)]; twice {
			p.Add(key, "the "+shareSetting(q)+" is listed twice", "first at "+first)
		}
		p.file.keys[shareSetting(q)] = key
		if len(p.Faults) > faults {
			return
		}
		canonical, err := sharing.Canonical(q)
		if err != nil {
			p.Add(key, causeOf(err), shareFlagsAsKeys.Replace(redoubt.Hint(err)))
			return
		}
		canonical.Secret = q.Secret
		p.file.Shares = append(p.file.Shares, canonical)
	})
}

func (p *parser) safeguards() {
	t, s := p.text.Safeguards, &p.file.Safeguards
	p.file.keys[settingSafeguards], p.file.keys[settingDelay] = "safeguards", "safeguards.delay"
	s.Delay = (*time.Duration)(t.Delay)
	if delay := or(s.Delay, 0); delay < 0 || delay > requests.MaxDelay {
		p.Add("safeguards.delay", "must be between 0s and "+timeline.FormatSpan(requests.MaxDelay), "to keep recovery points for longer, lock their retention")
	}
	if n := len(t.Approvers); n == 1 || n > requests.MaxApprovers {
		p.Add("safeguards.approvers", fmt.Sprintf("a site needs 2 to %d approvers", requests.MaxApprovers), "write a list such as [alice, bob, keeper/carol], or [] for none")
		return
	}
	seen := map[string]bool{}
	each(p, "safeguards.approvers", t.Approvers, func(key, person string) {
		role, name := splitPerson(person)
		mayApprove := role == pki.RoleOperator || role == pki.RoleKeeper
		if !mayApprove || pki.CheckPersonName(name) != nil {
			p.Add(key, "is not the name of an operator or a keeper", "write NAME for an operator, or keeper/NAME")
		} else if seen[strings.ToLower(name)] {
			p.Add(key, "is on the list twice", "name each person once")
		}
		seen[strings.ToLower(name)] = true
	})
	if t.Approvers != nil {
		s.Approvers = storedApprovers(t.Approvers)
	}
}

// splitPerson reads ROLE/NAME, or the NAME of an operator.
func splitPerson(person string) (pki.Role, string) {
	person = pki.FoldName(person)
	if role, name, ok := strings.Cut(person, "/"); ok {
		return pki.Role(role), name
	}
	return pki.RoleOperator, person
}

// storedApprovers returns the names as the site stores them. The result is never nil.
func storedApprovers(people []string) []string {
	stored := []string{}
	for _, person := range people {
		role, name := splitPerson(person)
		stored = append(stored, string(role)+"/"+name)
	}
	slices.Sort(stored)
	return stored
}
