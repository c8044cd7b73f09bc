package target

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// Once a segment has lost its head, only an index that was built earlier knows its writes. A node
// that has joined since then copies that knowledge, so that all nodes can read the same data.

const methodRecall = "target.recall" // recallRequest -> index.Remains

type recallRequest struct {
	Series  index.Series
	Ordinal uint64
}

func (s *Store) serveRecall(_ context.Context, body []byte) ([]byte, error) {
	var r recallRequest
	if _, err := peers.Decode(body, &r); err != nil {
		return nil, err
	}
	remains, err := s.idx.Remembered(r.Series, r.Ordinal)
	if err != nil {
		return nil, err
	}
	return json.Marshal(remains) // It can exceed the limit of peers.Encode.
}

// recall implements index.Options.Recall.
func (s *Store) recall(ctx context.Context, sr index.Series, ordinal uint64, cause error) index.Remains {
	if !errors.Is(cause, shards.ErrHeadLost) {
		return index.Remains{}
	}
	for _, n := range s.catalog.Nodes() {
		if n.ID == s.self || !n.State.Member() || !s.peers.Answers(n.ID) {
			continue
		}
		var remains index.Remains
		answer, err := s.peers.Read(ctx, n.ID, methodRecall, peers.Encode(recallRequest{sr, ordinal}))
		if err == nil {
			err = json.Unmarshal(answer, &remains)
		}
		if err == nil && remains.Known {
			return remains
		}
	}
	return index.Remains{}
}
