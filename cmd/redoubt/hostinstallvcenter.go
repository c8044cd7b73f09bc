package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/install/push"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// guestSelection has the flags with which "host install" takes its hosts from vCenter.
type guestSelection struct {
	request              adminv1.ListVCenterMachinesRequest
	user                 string
	useNames             bool
	exclude, excludeTags []string
}

func (s *guestSelection) flags(c *cobra.Command) {
	vcenterSelectionFlags(c, "vcenter-", &s.request)
	c.Flags().StringVar(&s.user, "ssh-user", "", "log in to vCenter's VMs as this `USER` (default: as your ssh configuration says)")
	c.Flags().BoolVar(&s.useNames, "ssh-by-name", false, "connect to the host names that vCenter's VMs report, instead of their addresses")
	c.Flags().StringArrayVar(&s.exclude, "exclude", nil, "leave out the VMs of vCenter whose name or path matches `PATTERN`, such as 'db*'; repeatable")
	c.Flags().StringArrayVar(&s.excludeTags, "exclude-tag", nil, "leave out the VMs with the vSphere tag `[CATEGORY/]NAME`; repeatable")
}

func (s *guestSelection) given() bool { return s.request.Folder+s.request.Tag != "" }

// excluded returns the reason for each VM that the flags leave out. An exclusion that matches no VM is an
// error, because a mistyped one would let the installation change the VM that it was meant to spare.
func (s *guestSelection) excluded(c *cobra.Command, machines []*adminv1.VCenterMachine) (map[*adminv1.VCenterMachine]string, error) {
	reasons := map[*adminv1.VCenterMachine]string{}
	for _, kind := range []struct {
		flag     string
		patterns []string
		pathsOf  func(*adminv1.VCenterMachine) []string
	}{
		{"--exclude", s.exclude, func(m *adminv1.VCenterMachine) []string { return []string{m.Folder + "/" + m.Name} }},
		{"--exclude-tag", s.excludeTags, (*adminv1.VCenterMachine).GetTags},
	} {
		for _, pattern := range kind.patterns {
			found := false
			for _, m := range machines {
				if slices.ContainsFunc(kind.pathsOf(m), func(p string) bool { return matchesEnd(pattern, p) }) {
					reasons[m], found = "it is left out by "+kind.flag+" "+pattern, true
				}
			}
			if !found {
				return nil, usage(c, "run redoubt vcenter list to see the names and tags", "%s %q matches none of the selected VMs", kind.flag, pattern)
			}
		}
	}
	return reasons, nil
}

// matchesEnd reports whether a shell pattern matches a path or its last elements, in any case. A pattern
// with a slash also matches everything beneath what it matches.
func matchesEnd(pattern, name string) bool {
	if i := strings.LastIndex(name, "/"); i > 0 && strings.Contains(pattern, "/") && matchesEnd(pattern, name[:i]) {
		return true
	}
	pattern, name = strings.ToLower(pattern), strings.ToLower(name)
	for more := true; more; _, name, more = strings.Cut(name, "/") {
		if ok, _ := path.Match(pattern, name); ok || pattern == name { // A name may contain brackets.
			return true
		}
	}
	return false
}

// A leftOutVM is a selected VM to which the installation does not connect.
type leftOutVM struct {
	VM      string `json:"vm"`
	Reason  string `json:"reason"`
	Hint    string `json:"hint"`
	Refused bool   `json:"refused"` // this makes the command fail
}

// guestHosts are the VMs of a guestSelection.
type guestHosts struct {
	hosts     []string
	vms       map[string]*adminv1.VCenterMachine // by host
	doubtful  map[string]string                  // by host: why vCenter calls it unsupported
	leftOut   []leftOutVM
	protected int
}

func (s *guestSelection) choose(machines []*adminv1.VCenterMachine, excluded map[*adminv1.VCenterMachine]string) *guestHosts {
	g := &guestHosts{vms: map[string]*adminv1.VCenterMachine{}, doubtful: map[string]string{}, leftOut: []leftOutVM{}}
	reporters := map[string]int{}
	for _, m := range machines {
		if m.Running && (m.Protection == states.MachineUnprotected || m.MaybeSupported) {
			reporters[s.host(m)]++
		}
	}
	for _, m := range machines {
		host, left := s.host(m), leftOutVM{VM: m.Folder + "/" + m.Name}
		askGuest := m.MaybeSupported && m.Running && host != "" && reporters[host] == 1
		switch {
		case excluded[m] != "":
			left.Reason = excluded[m]
		case m.Protection == states.MachineProtected:
			left.Reason = "it is already protected, as group " + m.Group
			g.protected++
		case m.Protection == states.MachineUnsupported && !askGuest:
			left.Reason = m.Problem
		case !m.Running:
			left.Reason = "it is powered off"
		case m.Protection != states.MachineUnprotected && !askGuest:
			left.Reason, left.Hint, left.Refused = m.Problem, m.Hint, true
		case host == "":
			left.Reason, left.Hint = "it reports no usable address or host name", "start open-vm-tools in the guest, or name it as HOST with --protect-server"
		case reporters[host] > 1:
			left.Reason, left.Hint, left.Refused = "another VM also reports "+host, "name it as HOST with --protect-server", true
		default:
			if s.user != "" {
				host = s.user + "@" + host
			}
			g.hosts, g.vms[host] = append(g.hosts, host), m
			if askGuest {
				g.doubtful[host] = m.Problem
			}
			continue
		}
		g.leftOut = append(g.leftOut, left)
	}
	return g
}

// hostName matches a DNS name. Its last label begins with a letter, so that it cannot be an address.
var hostName = regexp.MustCompile(`^([A-Za-z0-9][A-Za-z0-9-]{0,62}\.){0,8}[A-Za-z][A-Za-z0-9-]{0,62}$`)

// localName matches the names of the computer on which they are looked up.
var localName = regexp.MustCompile(`(?i)(^|[.-])localhost[46]?(\.|$)`)

// host returns where ssh finds a VM, or "". The guest chooses what it reports, and ssh may pass that to a
// ProxyCommand, so only plain addresses and names are accepted.
func (s *guestSelection) host(m *adminv1.VCenterMachine) string {
	var address, name string
	for _, text := range m.Addresses {
		if a, err := netip.ParseAddr(text); err == nil && a.Zone() == "" && a.Unmap().IsGlobalUnicast() {
			address = cmp.Or(address, a.Unmap().String())
		}
	}
	if hostName.MatchString(m.HostName) && !localName.MatchString(m.HostName) {
		name = m.HostName
	}
	if s.useNames {
		return cmp.Or(name, address)
	}
	return cmp.Or(address, name)
}

// identify refuses a computer that is not the VM whose address it has.
func (g *guestHosts) identify(host string, id push.Identity) error {
	m := g.vms[host]
	isVM := slices.Contains(vcenter.UUIDForms(id.UUID), m.BiosUuid) && slices.ContainsFunc(id.MACs, func(mac string) bool { return slices.Contains(m.Macs, mac) })
	if isVM {
		return nil
	}
	return &push.Failure{Reason: push.OtherMachine, Message: "the computer at this address does not have the UUID and a MAC address of VM " + m.Folder + "/" + m.Name,
		Hint: "nothing was changed there; check which address the VM has"}
}

func (g *guestHosts) printLeftOut(a *app) {
	for _, left := range g.leftOut {
		verdict := "skipped"
		if left.Refused {
			verdict = "REFUSED"
		}
		printProblem(a.out, left.VM, verdict+": "+left.Reason, left.Hint)
	}
}

// failure returns an error if a VM was refused, or if the selection has nothing that can be protected.
func (g *guestHosts) failure(results []push.Result) error {
	const op = "install Redoubt"
	refused := slices.DeleteFunc(slices.Clone(g.leftOut), func(left leftOutVM) bool { return !left.Refused })
	switch {
	case len(refused) > 0:
		return &redoubt.Error{Op: op, Err: fmt.Errorf("refused %d of the selected VMs as ambiguous, first %s: %s", len(refused), refused[0].VM, refused[0].Reason), Hint: refused[0].Hint}
	case g.protected == 0 && !slices.ContainsFunc(results, func(r push.Result) bool { return !r.Skipped }):
		return &redoubt.Error{Op: op, Err: errors.New("none of the selected VMs can be protected"), Hint: "run redoubt vcenter list to see the VMs"}
	}
	return nil
}
