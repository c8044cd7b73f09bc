package setup

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// probeLimit is how long an address may take to show that it leads to a node.
const probeLimit = 3 * time.Second

// dropDeadTargets replaces the configured addresses that do not lead to the site just joined. One
// that the site does not list is kept if a node answers there, as it does behind NAT.
func (m *Member) dropDeadTargets(ctx context.Context, cred *pki.Credentials) error {
	text, err := os.ReadFile(m.ConfigPath)
	if err != nil {
		return err
	}
	edited, err := withLiveTargets(text, m.Role, m.nodes, func(addr string) bool {
		ctx, cancel := context.WithTimeout(ctx, probeLimit)
		defer cancel()
		c, err := netmux.Dial(ctx, addr, netmux.ProtoSite, cred, pki.RoleTarget)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	if err != nil || slices.Equal(edited, text) {
		return err
	}
	return m.rewriteConfig(edited)
}

// withLiveTargets returns a configuration in which nodes of the site have taken the place of dead
// addresses. Relays stay, and a list that has an address of a node keeps one.
func withLiveTargets(text []byte, role pki.Role, nodes []string, answers func(addr string) bool) ([]byte, error) {
	cfg, err := config.Parse(text)
	if err != nil || len(nodes) == 0 {
		return text, err
	}
	var targets []string
	switch role {
	case pki.RoleSource:
		_, targets = netmux.SplitRelays(cfg.Source.Targets)
	case pki.RoleRunner:
		targets = cfg.Runner.Targets
	case pki.RoleRelay:
		targets = cfg.Relay.Targets
	}
	unused := slices.DeleteFunc(slices.Clone(nodes), func(addr string) bool { return slices.Contains(targets, addr) })
	for _, addr := range targets {
		if slices.Contains(nodes, addr) || answers(addr) {
			continue
		}
		replacement := ""
		if len(unused) > 0 {
			replacement, unused = unused[0], unused[1:]
		}
		if text, err = config.ReplaceValue(text, []string{string(role) + ".targets[]"}, addr, replacement); err != nil {
			return nil, err
		}
	}
	_, err = config.Parse(text)
	return text, err
}
