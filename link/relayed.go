package link

import (
	"context"
	"encoding/json"

	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Borrow answers the question of a Share that a relay keeps for one of its hosts. The loan
// is apart from the host's own, whose other groups may go the direct way.
func (b *Broker) Borrow(ctx context.Context, relay, host string, question []byte) ([]byte, error) {
	c, err := wire.DecodeJSON[claim](question)
	if err != nil {
		return nil, err
	}
	c.Host, c.Relay = host, relay
	g, err := b.atLeader(ctx, c, true)
	if err != nil {
		return nil, err
	}
	return json.Marshal(g)
}
