package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// HandleJSON is Handle for a method whose question and answer are JSON.
func HandleJSON[Q, A any](s *Server, method string, h func(ctx context.Context, peer pki.Identity, question Q) (A, error)) {
	s.HandleBorrowed(method, func(ctx context.Context, peer pki.Identity, body []byte) ([]byte, error) {
		var q Q
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, fmt.Errorf("%w: %w", redoubt.ErrInvalid, err)
		}
		a, err := h(ctx, peer, q)
		if err != nil {
			return nil, err
		}
		return json.Marshal(a)
	})
}

// CallFunc calls a method of HandleJSON at the secondary site, as Any.Call does.
type CallFunc = func(ctx context.Context, method string, question, answer any) error

// Any calls whichever of several nodes answers. It may be used concurrently.
type Any struct {
	Pool     *Pool
	Addrs    func() []string
	Patience time.Duration // with each node

	last atomic.Int64 // index in Addrs of the node that answered, or of the one after a node that used up a call's time
}

// Call asks a method of HandleJSON, first at the node that answered last. After any error
// it asks the next one, so the method must be idempotent. If all fail it returns the refusal
// of one that was reached, if there is one.
func (a *Any) Call(ctx context.Context, method string, question, answer any) error {
	body, err := json.Marshal(question)
	if err != nil {
		return err
	}
	addrs, first := a.Addrs(), int(a.last.Load())
	why := fmt.Errorf("no node address is known: %w", redoubt.ErrUnavailable)
	for i := range addrs {
		at := (first + i) % len(addrs)
		one, cancel := context.WithTimeout(ctx, a.Patience)
		b, err := a.Pool.Call(one, addrs[at], method, body)
		cancel()
		if err == nil {
			a.last.Store(int64(at))
			return json.Unmarshal(b, answer)
		}
		if errors.Is(why, redoubt.ErrUnavailable) || errors.Is(why, context.DeadlineExceeded) {
			why = err
		}
		if ctx.Err() != nil {
			a.last.Store(int64(at + 1))
			break
		}
	}
	return why
}
