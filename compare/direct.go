package compare

import (
	"context"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// direct answers a Client's requests in the caller's goroutine, without a connection.
type direct struct {
	server  *serverConn
	answers []frame // not yet taken
}

type frame struct {
	typ  uint8
	body []byte
}

// NewDirectClient returns a client of a store in this process, which sees it as peer.
func NewDirectClient(ctx context.Context, st Store, peer pki.Identity) *Client {
	return &Client{direct: &direct{server: &serverConn{store: st, peer: peer, ctx: ctx}}, sending: make(chan struct{}, 1)}
}

func (d *direct) write(typ uint8, body []byte) error {
	typ, body, err := d.server.answer(typ, body)
	if err == nil {
		d.answers = append(d.answers, frame{typ, body})
	}
	return err
}

func (d *direct) take(want uint8) ([]byte, error) {
	if len(d.answers) == 0 || d.answers[0].typ != want {
		return nil, wire.BadFrame("internal error: the disk comparison expected a response of type %d, but there is none", want)
	}
	body := d.answers[0].body
	d.answers = d.answers[1:]
	return body, nil
}
