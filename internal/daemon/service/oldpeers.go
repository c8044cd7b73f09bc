package service

import (
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/oldpeer"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/doctor"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// Addresses returns the addresses that the catalog has for a node or a protected host.
func Addresses(c *catalog.Catalog, peer pki.Identity) (addrs []string) {
	switch peer.Role {
	case pki.RoleTarget:
		n, _ := c.Node(redoubt.NodeID(peer.Name))
		addrs = append(addrs, n.Addr)
	case pki.RoleSource:
		addr, _ := advertised.Value(c, peer.Name) // Health reports a document that cannot be read.
		addrs = append(addrs, addr)
		for _, g := range c.Groups() {
			if g.Source == peer.Name && !slices.Contains(addrs, g.SourceAddr) {
				addrs = append(addrs, g.SourceAddr)
			}
		}
	}
	return slices.DeleteFunc(addrs, func(addr string) bool { return addr == "" })
}

// refusedPeers reports the daemons that this one refuses for their version.
func (s *assessor) refusedPeers() (out []health.Reason) {
	for _, p := range s.node.Screen.Older() {
		if p.Refused {
			out = append(out, health.OldPeer.New(p.String(), p.Version).WithHint(oldpeer.Fix(p)))
		}
	}
	return out
}

// leftBehind returns the daemons and rescue images that the next release would refuse.
func (s *diagnosis) leftBehind(ctx context.Context) doctor.Findings {
	out := doctor.OlderPeers(s.node.Screen.Older())
	c := s.target.Node.Catalog()
	if slices.ContainsFunc(c.Groups(), func(g catalog.Group) bool { d, _ := register.Description(c, g); return d != nil }) {
		out = append(out, doctor.UnknownRescueImages()...)
	}
	ctx, _ = cluster.ReadOnly(ctx)
	ctx, cancel := context.WithTimeout(ctx, hostListLimit)
	defer cancel()
	tokens, _ := s.target.Registrar.Tokens(ctx) // Health reports why the catalog cannot be read.
	return append(out, olderRescueTokens(tokens, time.Now())...)
}

func olderRescueTokens(tokens []enrol.Grant, now time.Time) (out doctor.Findings) {
	for _, t := range tokens {
		if t.Role == enrol.RoleRescue && t.Usable(now) && version.Parse(t.Release).Before(version.Current()) {
			out = append(out, doctor.OlderRescueToken(t.Name, t.ID())...)
		}
	}
	return out
}
