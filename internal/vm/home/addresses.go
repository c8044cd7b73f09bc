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
	// A guest without a file of facts is asked rarely, because libvirt logs each failed attempt to read one.
	// While it has no address either, the pause doubles from addressRetry.
	addressRetry   = time.Minute
	agentOnlyPause = time.Hour
	// maxMisses is how often in a row the file may be unreadable before its facts are dropped. It is
	// missing early in each boot.
	maxMisses = 5
)

// guestAgent is the part of libvirt.Conn that talks to a guest's agent.
type guestAgent interface {
	readdress.GuestAgent
	GuestInterfaces(ctx context.Context, name string) ([]libvirt.GuestInterface, error)
}

// watchAddresses asks the guest for its addresses whenever a round passes it the domain. It runs beside
// the rounds, because a guest agent can hang.
func (k *Reconciler) watchAddresses(ctx context.Context) {
	var watch addressWatch
	for {
		var d *libvirt.Domain
		select {
		case <-ctx.Done():
			return
		case d = <-k.withAgent:
		}
		facts := guestAddresses(ctx, k.virt, d)
		store, pause := watch.decide(k.records.now().Addresses.Origin, facts.Origin)
		if store {
			_ = k.records.change(func(r *record) { // the rounds report a record that cannot be written
				if r.Name == d.Name { // the VM may have been released meanwhile
					r.Addresses = facts
				}
			})
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// addressWatch is what watchAddresses remembers between two questions.
type addressWatch struct {
	misses int           // how often in a row the guest has lacked the file that it once had
	pause  time.Duration // after the last question that got no address
}

// decide reports whether new facts replace the stored ones, and when to ask again.
func (w *addressWatch) decide(stored, found readdress.Origin) (store bool, pause time.Duration) {
	switch {
	case found == "":
		w.pause = min(max(2*w.pause, addressRetry), agentOnlyPause)
		return false, w.pause
	case found == readdress.FromFiles:
		*w = addressWatch{}
		return true, refreshEvery
	case stored == readdress.FromFiles && w.misses < maxMisses:
		w.misses++
		return false, refreshEvery
	}
	return true, agentOnlyPause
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
func guestAddresses(ctx context.Context, agent guestAgent, d *libvirt.Domain) readdress.Facts {
	var facts readdress.Facts
	if json.Unmarshal(readdress.ReadGuestFile(ctx, agent, d.Name, readdress.FactsFile), &facts) == nil && facts.Origin == readdress.FromFiles {
		return facts.Bounded()
	}
	interfaces, _ := agent.GuestInterfaces(ctx, d.Name) // the list is then empty
	facts = readdress.Facts{}
	for _, i := range interfaces {
		// Bridges inside the guest, such as Docker's, have the same addresses in many VMs.
		isCard := slices.ContainsFunc(d.Live.Devices.Interfaces, func(c libvirtxml.DomainInterface) bool {
			return c.MAC != nil && strings.EqualFold(c.MAC.Address, i.MAC)
		})
		for _, p := range i.Addresses {
			if isCard && p.Addr().IsGlobalUnicast() && !looksGenerated(p.Addr()) {
				facts.Origin, facts.Addresses = readdress.FromAgent, append(facts.Addresses, p)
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
