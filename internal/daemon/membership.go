package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
)

const (
	methodIsMember = "site.is-member"
	isMemberLimit  = 15 * time.Second
)

// serveMembership has a node tell hosts whether another node belongs to its cluster.
func (t *targetRole) serveMembership() {
	rpc.HandleJSON(t.hosts, methodIsMember, func(ctx context.Context, _ pki.Identity, node string) (bool, error) {
		err := t.node.Belongs(ctx, node)
		if errors.Is(err, redoubt.ErrDenied) {
			return false, nil
		}
		return err == nil, err
	})
}

// belongs returns nil if the host's secondary site confirms that a node is its member. The host
// normally asks through one of its groups, which asks all nodes at once. A host that has just
// joined has no group that the site knows, and asks directly.
func (s *sourceRole) belongs(node string) error {
	err := s.host.Belongs(context.Background(), node)
	if err == nil || len(s.host.Groups()) > 0 && !errors.Is(err, redoubt.ErrNotFound) {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), isMemberLimit)
	defer cancel()
	var member bool
	if s.site.Call(ctx, methodIsMember, node, &member) != nil {
		return err
	}
	if !member {
		return &redoubt.Error{Op: "authorise node", Object: node, Err: fmt.Errorf("the secondary site reports that the node is not one of its members: %w", redoubt.ErrDenied),
			Hint: "source.targets on this host must list nodes of its secondary site"}
	}
	return nil
}
