package blockdev

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Flush calls GatewayOptions.Flush on this node and on every node that forwards clients of s, and
// combines the results. The caller must call release.
func (g *Gateway) Flush(ctx context.Context, s *Server) (release func(), unflushed []string) {
	release, unflushed = g.flushOwn(ctx, s.Exports())
	for node := range s.forwarded("") {
		releaseOthers := release
		releaseNode, clients, err := g.flushAt(ctx, node)
		if err != nil {
			unflushed = append(unflushed, "the clients on node "+string(node)+", which does not respond")
			continue
		}
		release = func() { releaseNode(); releaseOthers() }
		for _, text := range clients {
			unflushed = append(unflushed, "on node "+string(node)+", "+text)
		}
	}
	return release, unflushed
}

func (g *Gateway) flushOwn(ctx context.Context, exports []Export) (release func(), unflushed []string) {
	if g.o.Flush == nil {
		return func() {}, nil
	}
	var users []Users
	for _, e := range exports {
		users = append(users, g.front.usersOf(e))
	}
	return g.o.Flush(ctx, users)
}

// flushAt asks another node to flush its clients. Its first reply accepts the request, and its second
// has the result.
func (g *Gateway) flushAt(ctx context.Context, node redoubt.NodeID) (release func(), unflushed []string, err error) {
	nc, _, err := g.connect(ctx, node, peerRequest{Op: opFlush})
	if err != nil {
		return nil, nil, err
	}
	c := peerConn(nc)
	defer context.AfterFunc(ctx, func() { cut(nc) })()
	a, err := receive[peerReply](c, frameReply)
	if err != nil {
		cut(nc)
		return nil, nil, err
	}
	return func() {
		defer cut(nc)
		_ = nc.SetDeadline(time.Now().Add(peerTimeout))
		if c.SendJSON(frameRequest, peerRequest{}) == nil {
			_, _, _ = c.Receive() // The node closes the connection when it has released its clients.
		}
	}, a.Unflushed, nil
}

// flushForPeer answers flushAt. It releases the clients when the peer sends anything more, or is gone.
func (g *Gateway) flushForPeer(ctx context.Context, c *wire.Conn) error {
	if err := c.SendJSON(frameReply, peerReply{}); err != nil {
		return err
	}
	_ = c.Conn.SetDeadline(time.Time{})
	release, unflushed := g.flushOwn(ctx, g.front.Exports())
	defer release()
	if c.SendJSON(frameReply, peerReply{Unflushed: unflushed}) == nil {
		_, _, _ = c.Receive()
	}
	return nil
}
