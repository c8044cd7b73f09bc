package service

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/restore/filerestore"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// hostReaders is how many file requests of one host a node serves at a time. Further ones wait.
const hostReaders = 2

// admitHost lets a protected host read only its own groups. After a failover it may not read those
// either, because the host may be what the site has failed over from. Other callers pass.
func (s *files) admitHost(ctx context.Context, group string) (release func(), err error) {
	p, _ := admin.PeerFrom(ctx)
	if p.Role != pki.RoleSource {
		return func() {}, nil
	}
	if g, ok := s.target.Node.Catalog().Group(redoubt.GroupID(group)); !ok || g.Source != p.Name || states.Writer(g.Writer).IsNode() {
		return nil, readOnNode(group, "a host may read only the groups that it has replicated to this site, and only while they are not failed over")
	}
	v, _ := s.hostSlots.LoadOrStore(p.Name, make(chan struct{}, hostReaders))
	slots := v.(chan struct{})
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func readOnNode(group, why string) error {
	return &redoubt.Error{Op: "read files of", Object: group, Err: fmt.Errorf("%s: %w", why, redoubt.ErrDenied), Hint: "run `redoubt files` on a node of the secondary site"}
}

// atHost reports whether this daemon has no recovery points, and passes requests on to a node.
func (s *files) atHost() bool { return s.target == nil && s.archived == nil }

// dialSite refuses remote callers, whom the node would take for this host.
func (s *files) dialSite(ctx context.Context, group string) (*admin.Client, error) {
	if p, _ := admin.PeerFrom(ctx); !p.Local {
		return nil, readOnNode(group, "a host reads files only for commands that run on it")
	}
	return admin.DialSite(s.host.SiteWays(), s.host.Credentials)
}

// streamFromSite answers a request with the stream of a node.
func streamFromSite[Q interface{ GetGroup() string }, A any](ctx context.Context, s *files, method call[Q, connect.ServerStreamForClient[A]], r Q, out *connect.ServerStream[A]) error {
	c, err := s.dialSite(ctx, r.GetGroup())
	if err != nil {
		return err
	}
	return forwardStream(ctx, c, method, r, out)
}

// forwardStream answers a request with the stream of c, and closes c.
func forwardStream[Q, A any](ctx context.Context, c *admin.Client, method call[Q, connect.ServerStreamForClient[A]], r Q, out *connect.ServerStream[A]) error {
	defer c.Close()
	in, err := method(c, ctx, r)
	if err == nil {
		defer in.Close()
		for in.Receive() {
			if err := out.Send(in.Msg()); err != nil {
				return err
			}
		}
		err = in.Err()
	}
	return admin.FromConnect(c.Target(), out.Conn().Spec().Procedure, err)
}

// RestoreFiles copies files into a new directory on a protected volume of this host.
func (s *files) RestoreFiles(ctx context.Context, r *adminv1.RestoreFilesRequest) (*adminv1.RestoreFilesResponse, error) {
	out, err := filerestore.RunHelper(ctx, s.host.Config.AdminSocket(), r)
	if err == nil {
		out.Host = s.host.Name
	}
	return out, err
}
