package main

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

func TestServerAgentSendsItsAddresses(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		facts := readdress.Facts{Origin: readdress.FromFiles, Unit: true, Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.7/24")}}
		b.Facts.Store(facts)
		time.Sleep(80 * time.Second)
		b.run("t1", "export srv/redoubt-machine --at latest --to "+b.path("definition"))
		def, err := new(app).readDefinition(b.Context(), b.path("definition"))
		if b.must(err); !reflect.DeepEqual(def.Observed.Addresses, facts) {
			b.Errorf("the newest point has %+v", def.Observed.Addresses)
		}
	})
}
