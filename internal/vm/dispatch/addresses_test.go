package dispatch

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/addressplan"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

func TestAVMThatRunsWithoutItsAddressRulesIsUnproven(t *testing.T) {
	rules := runner.Mapping{"address.10.0.0.5": "10.1.0.5"}
	for applied, want := range map[bool]runner.State{true: runner.Ready, false: runner.Unproven} {
		p := Placement{Addresses: &addressplan.Assignment{Rules: rules}}
		if p.see(runner.Report{State: runner.Ready, HasAddressRules: applied}, time.Now(), time.Minute); p.State != want {
			t.Errorf("the VM is %s, want %s", p.State, want)
		}
	}
}

func TestAddressesFollowTheMappingOnlyUntilTheCopyHasRun(t *testing.T) {
	p, now := Placement{Epoch: 2, Addresses: &addressplan.Assignment{}}, time.Now()
	for i, c := range []struct {
		seen    runner.State
		follows bool
	}{{runner.Failed, true}, {runner.Ready, false}, {runner.Crashed, false}, {runner.Failed, false}} {
		if p.see(runner.Report{State: c.seen}, now, time.Minute); p.needsAddresses() != c.follows {
			t.Errorf("step %d: %+v", i, p)
		}
	}
	if m := p.mapping(runner.Mapping{"ready": "agent", "address.10.0.0.5": "10.1.0.5"}); !maps.Equal(m, runner.Mapping{"ready": "agent"}) {
		t.Errorf("a later rule reaches the copy: %v", m)
	}
}

func TestAnAddressInAKeyMayBeSpelledInAnyWay(t *testing.T) {
	m, err := changeMapping(runner.Mapping{"address.2001:db8::5": "2001:db8:1::5", "dns.2001:db8::53": "2001:db8:1::53"},
		runner.Mapping{"address.2001:DB8:0::5": "2001:db8:1::6"}, []string{"dns.2001:0db8::53"})
	if err != nil || !maps.Equal(m, runner.Mapping{"address.2001:db8::5": "2001:db8:1::6"}) {
		t.Error(m, err)
	}
	if _, err := changeMapping(m, nil, []string{"address.2001:db8::6"}); !errors.Is(err, redoubt.ErrNotFound) {
		t.Error(err)
	}
}

func TestFilesWithNewAddressesOutlastAShutdown(t *testing.T) {
	var p Placement
	for i, c := range []struct {
		seen runner.Report
		want int
	}{
		{runner.Report{State: runner.Ready, Guest: &vm.BootReport{NewAddressFiles: []readdress.Mention{{Where: "a"}}}}, 1},
		{runner.Report{State: runner.Off}, 1},
		{runner.Report{State: runner.Booting, Guest: &vm.BootReport{}}, 1},
		{runner.Report{State: runner.Ready, Guest: &vm.BootReport{NewAddressFiles: []readdress.Mention{}}}, 0},
	} {
		if p.see(c.seen, time.Now(), time.Minute); len(p.NewAddressFiles) != c.want {
			t.Errorf("step %d: %v", i, p.NewAddressFiles)
		}
	}
}
