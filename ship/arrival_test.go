package ship

import (
	"context"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// watchedSink closes arrived when its stream is first told of bytes.
type watchedSink struct {
	Sink
	arrived chan struct{}
}

type watchedStream struct {
	Stream
	arrived chan struct{}
}

func (s watchedSink) Hello(ctx context.Context, peer pki.Identity, h Hello) (Welcome, Stream, error) {
	w, st, err := s.Sink.Hello(ctx, peer, h)
	return w, watchedStream{st, s.arrived}, err
}

func (s watchedStream) BytesArrived() { close(s.arrived) }

func TestPartOfAFrameIsContact(t *testing.T) {
	w := newWorld(t)
	sink := watchedSink{newRecorder(t), make(chan struct{})}
	s := w.script(w.receive(sink, "n1"), w.cred(pki.RoleSource, "host1"))
	h := hello()
	h.Epoch = 1
	if typ, b := s.hello(h); typ != frameWelcome {
		t.Fatalf("answer %d: %s", typ, b)
	}
	if _, err := s.conn.Write([]byte{0}); err != nil {
		t.Fatal(err)
	}
	<-sink.arrived // otherwise the test times out
}
