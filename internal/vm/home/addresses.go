package home

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

const (
	maxFactsFile = 64 << 10 // bytes
	// addressRetry is how soon a guest is asked again that has no address yet.
	addressRetry = time.Minute
)

// askAgent runs a command in the guest agent.
type askAgent func(command string, arguments, result any) error

// watchAddresses asks the guest for its addresses whenever a round passes it the domain. It runs beside
// the rounds, because a guest agent can hang.
func (k *Reconciler) watchAddresses(ctx context.Context) {
	for {
		var d *libvirt.Domain
		select {
		case <-ctx.Done():
			return
		case d = <-k.withAgent:
		}
		facts := guestAddresses(d.Live.Devices.Interfaces, func(command string, arguments, result any) error {
			return k.libvirt.Agent(ctx, d.Name, command, arguments, result)
		})
		store := func(r *record) {
			if r.Name == d.Name { // the VM may have been released meanwhile
				r.Addresses = facts
			}
		}
		pause := addressRetry
		if facts.Origin != "" && k.records.change(store) == nil {
			pause = refreshEvery
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// offerToAddressWatcher does not wait.
func (k *Reconciler) offerToAddressWatcher(d *libvirt.Domain) {
	if d.State == libvirt.Running && d.HasAgent() {
		select {
		case k.withAgent <- d:
		default:
		}
	}
}

// guestAddresses returns the facts that "redoubt vm prepare-guest" keeps in the guest, or else the
// present addresses of the cards. It returns the zero value if the guest gives neither.
func guestAddresses(cards []libvirtxml.DomainInterface, ask askAgent) readdress.Facts {
	var facts readdress.Facts
	if json.Unmarshal(readGuestFile(readdress.FactsFile, ask), &facts) == nil && facts.Origin == readdress.FromFiles {
		return facts.Bounded()
	}
	var interfaces []struct {
		MAC       string `json:"hardware-address"`
		Addresses []struct {
			Address string `json:"ip-address"`
			Prefix  int    `json:"prefix"`
		} `json:"ip-addresses"`
	}
	_ = ask("guest-network-get-interfaces", nil, &interfaces) // the list stays empty
	facts = readdress.Facts{}
	for _, i := range interfaces {
		// Bridges inside the guest, such as Docker's, have the same addresses in many VMs.
		isCard := slices.ContainsFunc(cards, func(c libvirtxml.DomainInterface) bool {
			return c.MAC != nil && strings.EqualFold(c.MAC.Address, i.MAC)
		})
		for _, a := range i.Addresses {
			if address, _ := netip.ParseAddr(a.Address); isCard && address.IsGlobalUnicast() && !looksGenerated(address) {
				facts.Origin, facts.Addresses = readdress.FromAgent, append(facts.Addresses, netip.PrefixFrom(address, a.Prefix))
			}
		}
	}
	return facts.Bounded()
}

// looksGenerated reports whether an address is probably from SLAAC, which fills all 64 bits of the host
// part. The agent does not say, and such an address may change every day.
func looksGenerated(a netip.Addr) bool {
	b := a.As16()
	return a.Is6() && b[8]|b[9] != 0
}

// readGuestFile returns nil if the file is missing, or the agent may not read files.
func readGuestFile(path string, ask askAgent) []byte {
	var handle int64
	if ask("guest-file-open", map[string]any{"path": path}, &handle) != nil {
		return nil
	}
	var read struct {
		Content []byte `json:"buf-b64"`
	}
	// After an error there is no content, and nothing more can be done about the handle.
	_ = ask("guest-file-read", map[string]any{"handle": handle, "count": maxFactsFile}, &read)
	_ = ask("guest-file-close", map[string]any{"handle": handle}, nil)
	return read.Content
}
