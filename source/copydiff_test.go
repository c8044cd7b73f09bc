package source

import (
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/ship"
)

func TestComparisonsGoToTheOwnerFirst(t *testing.T) {
	now := time.Now()
	c := &contact{core: &core{host: &Config{Targets: []string{"t1", "t2", "t3"}, Now: func() time.Time { return now }}}}
	for name, test := range map[string]struct {
		last heard
		want []string
	}{
		"nothing heard":       {heard{}, []string{"t1", "t2", "t3"}},
		"an owner":            {heard{welcome: &ship.Welcome{OwnerAddr: "t3"}, at: now}, []string{"t3", "t1", "t2"}},
		"no owner":            {heard{welcome: &ship.Welcome{}, at: now}, []string{"t1", "t2", "t3"}},
		"the owner is silent": {heard{welcome: &ship.Welcome{OwnerAddr: "t3"}, at: now.Add(-time.Minute)}, []string{"t1", "t2", "t3"}},
	} {
		if c.last = test.last; !slices.Equal(c.compareTargets(), test.want) {
			t.Errorf("%s: %v, want %v", name, c.compareTargets(), test.want)
		}
	}
}

func TestGroupsWithoutARateShareOnePacer(t *testing.T) {
	host := &Config{verifying: newVerifyLimits()}
	for rate, shares := range map[int64]bool{SpareRate: true, 0: false, 1 << 20: false} {
		c := &core{host: host}
		c.enforce(GroupConfig{CompareRate: rate})
		if got, pacer := c.compareLimits(); got != max(0, rate) || (pacer == host.verifying.spare) != shares {
			t.Errorf("a rate of %d gives %d and the pacer %v", rate, got, pacer)
		}
	}
}
