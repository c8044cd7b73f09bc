package service

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// undoLimit is how long a node tries to unprotect a group that its host did not take after all.
const undoLimit = 30 * time.Second

// protectAgain continues a group that its host has released. A host takes such a group only once the site
// protects it, and that begins a new epoch. So the host first checks the request, which finds every
// mistake in it. If the host then still fails, the group is unprotected again.
func (s *Service) protectAgain(ctx context.Context, r *adminv1.CreateGroupRequest) (out *adminv1.CreateGroupResponse, err error) {
	create := func(ctx context.Context, checkOnly bool) (*adminv1.CreateGroupResponse, error) {
		q := proto.CloneOf(r)
		q.Again, q.OrChange, q.CheckOnly = false, false, checkOnly
		return ask(ctx, s.router, "CreateGroup", q, s.CreateGroup)
	}
	site := s.router.target
	err = withQuorum(ctx, site.Node, "protect group", r.GetGroup(), func(ctx context.Context) error {
		g, ok := site.Node.Catalog().Group(redoubt.GroupID(r.GetGroup()))
		switch {
		case !ok:
			return noGroup(redoubt.GroupID(r.GetGroup()))
		case g.State != catalog.StateUnprotected || r.GetCheckOnly():
			out, err = create(ctx, r.GetCheckOnly())
			return err
		}
		if out, err = create(ctx, true); err != nil {
			return err
		}
		if _, _, err := s.groups.operate(ctx, r.GetGroup(), catalog.OpProtect, "", false); err != nil {
			return err
		}
		if out.GetGroup() == nil { // A host of an earlier version cannot only check: it refuses, or creates the group.
			out, err = create(ctx, false)
		}
		if err == nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoLimit)
		defer cancel()
		_, _, undo := s.groups.operate(ctx, r.GetGroup(), catalog.OpUnprotect, "the host could not protect the disks again", false)
		return errors.Join(err, undo)
	})
	return out, err
}
