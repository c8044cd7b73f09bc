package rescue

import (
	"io"
	"strings"
	"testing"
)

// enterKey is a terminal at which each question is answered with Enter.
type enterKey struct {
	io.Reader
	lines chan string
}

func (k *enterKey) Write(p []byte) (int, error) {
	if strings.HasSuffix(string(p), "> ") {
		k.lines <- ""
	}
	return len(p), nil
}

func TestTokenWithoutChecksumCanBeKept(t *testing.T) {
	const released = "redoubt1/rescue/t1:7700/0123456789abcdef0123456789abcdef/ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	k := &enterKey{Reader: strings.NewReader("")}
	s := Session{Console: NewConsole(k)}
	k.lines = s.Console.lines
	if token, err := s.correctToken(t.Context(), released); err != nil || token.String() != released {
		t.Errorf("got %v, %v", token, err)
	}
}
