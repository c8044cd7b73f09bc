package daemon

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/follow"
)

// policyPatience is how long a new group waits for the site's policies. Without an answer
// it begins with those that the host has.
const policyPatience = 3 * time.Second

// hostPolicies has the groups of a source go by site policies.
type hostPolicies struct {
	*follow.Follower
	node *node
}

func followPolicies(n *node, site *rpc.Any) *hostPolicies {
	p := &hostPolicies{node: n}
	p.Follower = follow.Open(follow.Options{FS: vfs.OS, Dir: n.cfg.DataDir, Call: site.Call, Apply: p.apply, Logger: n.log,
		Groups: func() map[string]policy.Group { return n.groups.Report() }})
	return p
}

// atStart returns what the groups are opened with. Only a host that is about to make its
// first ones asks the site before: it has no clients that would wait.
func (p *hostPolicies) atStart() groups.Policy {
	cfg := p.node.cfg
	if _, err := os.Stat(filepath.Join(cfg.DataDir, "groups")); err != nil && len(cfg.Source.Groups) > 0 && cfg.Target == nil {
		p.Refresh(context.Background())
	}
	set, _ := p.Set()
	return groups.By(set)
}

func (p *hostPolicies) apply(set policy.Set) {
	if p.node.groups == nil {
		return // atStart
	}
	if err := p.node.groups.SetPolicy(groups.By(set)); err != nil {
		p.node.log.Warn("site policies (group settings defined at the secondary site) were not applied to all groups", "err", err, "hint", redoubt.Hint(err))
	}
}

// Refresh implements service.HostPolicies.
func (p *hostPolicies) Refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, policyPatience)
	defer cancel()
	_ = p.Fetch(ctx) // disks are protected while the site is away, too
}

// Weakenings implements service.HostPolicies.
func (p *hostPolicies) Weakenings(ctx context.Context, q policy.Relabelling) []string {
	ctx, cancel := context.WithTimeout(ctx, policyPatience)
	defer cancel()
	return p.Preview(ctx, q)
}

// Explain implements service.HostPolicies.
func (p *hostPolicies) Explain(group string) policy.Explanation {
	set, _ := p.Set()
	return set.Explain(p.node.cfg.Name, group, p.node.groups.Report()[group])
}

// RPOTarget implements service.HostPolicies.
func (p *hostPolicies) RPOTarget(group string) time.Duration {
	set, _ := p.Set()
	return set.Protection(group, p.node.groups.Labels(group)).RPO()
}

// onContact returns a dialer that tells the Follower of each connection to the site.
func (p *hostPolicies) onContact(dial rpc.Dialer) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		if err == nil {
			ctx, cancel := context.WithTimeout(ctx, policyPatience)
			defer cancel()
			p.Contact(ctx)
		}
		return conn, err
	}
}
