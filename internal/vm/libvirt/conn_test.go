package libvirt

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestADaemonThatDoesNotAnswerIsUnavailable(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	if _, err := New(socket).State(t.Context(), "a"); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("without a socket: %v", err)
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := New(socket).State(ctx, "a"); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("with a silent one: %v", err)
	}
}
