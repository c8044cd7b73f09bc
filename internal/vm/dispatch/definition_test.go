package dispatch

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/addressplan"
)

func TestPresentAddressesComeFromRulesAndReports(t *testing.T) {
	p := &Placement{Addresses: &addressplan.Assignment{Changes: []addressplan.Change{
		{Kind: addressplan.Address, Old: netip.MustParsePrefix("10.0.0.5/24"), New: netip.MustParsePrefix("10.1.0.5/24")},
		{Kind: addressplan.Gateway, Old: netip.MustParsePrefix("10.0.0.1/32"), New: netip.MustParsePrefix("10.1.0.1/32")},
	}}}
	p.Guest = &vm.BootReport{Addresses: []string{"192.0.2.50/24", "..."}}
	if got := fmt.Sprint(p.presentAddresses(), (*Placement)(nil).presentAddresses()); got != "[10.1.0.5 192.0.2.50] []" {
		t.Error(got)
	}
}
