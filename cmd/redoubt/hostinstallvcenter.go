package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/install/push"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// guestSelection has the flags with which "host install" takes its hosts from vCenter.
type guestSelection struct {
	request  adminv1.ListVCenterMachinesRequest
	user     string
	useNames bool
}

func (s *guestSelection) flags(c *cobra.Command) {
	vcenterSelectionFlags(c, "vcenter-", &s.request)
	c.Flags().StringVar(&s.user, "ssh-user", "", "log in to vCenter's VMs as this `USER` (default: as your ssh configuration says)")
	c.Flags().BoolVar(&s.useNames, "ssh-by-name", false, "connect to the host names that vCenter's VMs report, instead of their addresses")
}

func (s *guestSelection) given() bool { return s.request.Folder+s.request.Tag != "" }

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
	leftOut   []leftOutVM
	protected int
}

func (s *guestSelection) choose(machines []*adminv1.VCenterMachine) *guestHosts {
	g := &guestHosts{vms: map[string]*adminv1.VCenterMachine{}, leftOut: []leftOutVM{}}
	reporters := map[string]int{}
	for _, m := range machines {
		if m.Running && m.Protection == states.MachineUnprotected {
			reporters[s.host(m)]++
		}
	}
	for _, m := range machines {
		host, left := s.host(m), leftOutVM{VM: m.Folder + "/" + m.Name}
		switch {
		case m.Protection == states.MachineProtected:
			left.Reason = "it is already protected, as group " + m.Group
			g.protected++
		case m.Protection == states.MachineUnsupported:
			left.Reason = m.Problem
		case !m.Running:
			left.Reason = "it is powered off"
		case m.Protection != states.MachineUnprotected:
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
func (g *guestHosts) failure() error {
	const op = "install Redoubt"
	refused := slices.DeleteFunc(slices.Clone(g.leftOut), func(left leftOutVM) bool { return !left.Refused })
	switch {
	case len(refused) > 0:
		return &redoubt.Error{Op: op, Err: fmt.Errorf("refused %d of the selected VMs as ambiguous, first %s: %s", len(refused), refused[0].VM, refused[0].Reason), Hint: refused[0].Hint}
	case len(g.hosts)+g.protected == 0:
		return &redoubt.Error{Op: op, Err: errors.New("none of the selected VMs can be protected"), Hint: "run redoubt vcenter list to see the VMs"}
	}
	return nil
}
